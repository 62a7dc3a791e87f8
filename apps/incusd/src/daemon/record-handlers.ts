import type { INestApplication } from '@nestjs/common';
import { GatewayRecovery } from '../storage/buckets/core/gateway-recovery.js';
import { LocalBucketStorage } from '../storage/buckets/core/local-bucket-storage.js';
import { reconciling, type RecordHandlers } from '../core/changes/record-handler.js';
import { MoveEnds } from '../instances/migration/ends/move-ends.js';
import { InstanceHandlers } from '../instances/startup/instance-handlers.js';
import { ClusteredNetworks } from '../networks/lifecycle/clustered-networks.service.js';
import { VolumeHandlers } from '../storage/custom-volumes/volume-handlers.js';
import { DaemonStorageService } from '../storage/daemon-storage/daemon-storage.service.js';
import { ClusteredPools } from '../storage/pools/clustered-pools.service.js';
import { PoolLeftovers } from '../storage/pools/pool-leftovers.js';

/** A new kind of journal record does not compile without its entry here. */
export const recordHandlers = (nest: INestApplication): RecordHandlers => ({
  ...nest.get(InstanceHandlers).all(),
  ...nest.get(VolumeHandlers).all(),
  'instance-move': nest.get(MoveEnds).handler,
  'daemon-storage-move': nest.get(DaemonStorageService).handler,
  'pool-creation': nest.get(PoolLeftovers).handler,
  'cluster-creation': reconciling(({ object, project, name }) =>
    object === 'pool' ? nest.get(ClusteredPools).resume(name) : nest.get(ClusteredNetworks).resume(project, name),
  ),
  'bucket-creation': nest.get(LocalBucketStorage).handler,
  'gateway-change': nest.get(GatewayRecovery).handler,
});
