import { Inject, Injectable } from '@nestjs/common';
import { conflict } from '@incus/base/fault.js';
import { findFailover, putFailover } from '@incus/db/repositories/replication/failovers.repository.js';
import { insertRescuedInstanceSnapshot } from '@incus/db/repositories/instances/instance-snapshots.repository.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { findNodeById } from '@incus/db/repositories/cluster/nodes.repository.js';
import { changeReplica, findReplicaById, type ReplicaRecord } from '@incus/db/repositories/replication/replicas.repository.js';
import { findVolumeSnapshot, insertRescuedVolumeSnapshot } from '@incus/db/repositories/storage/storage-volume-snapshots.repository.js';
import { findVolumeById } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store, Tx } from '@incus/db/store/store.js';
import { InstanceRuntime } from '../../instances/core/instance-runtime.js';
import { rootVolumeOf } from '../../instances/core/root-volume.js';
import { snapshotEvent } from '../../instances/listing/snapshot-render.js';
import { Log } from '../../log.js';
import { InstanceVolumes } from '../../storage/instance-volumes/instance-volumes.port.js';
import { VolumeTurns } from '../../storage/custom-volumes/volume-turns.js';
import { StoreOf } from '../../store.port.js';
import { IntentLog } from '../../storage/core/intent-log.js';
import { planOn } from '../core/own-plan.js';
import type { VolumeTrees } from '../core/volume-trees.js';

/** The data has travelled already, so this is worth a longer wait than a request. */
const PATIENCE_MS = 60_000;

export interface Rescue {
  readonly instance: InstanceRecord;
  /** The row of the member that was lost. */
  readonly diverged: ReplicaRecord;
  /** The label of the trees that have arrived. */
  readonly mark: string;
  readonly volumes: readonly VolumeTrees[];
}

/** Makes snapshots of what a lost member had. The same transaction lets that member's trees be overwritten. */
@Injectable()
export class RescuedSnapshots {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(VolumeTurns) private readonly volumeTurns: VolumeTurns,
    @Inject(IntentLog) private readonly intents: IntentLog,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @Log private readonly log: Log,
  ) {}

  async keep(rescue: Rescue): Promise<void> {
    const { instance, diverged, volumes } = rescue;
    const name = `failover-${diverged.since.slice(0, 19).replaceAll(/[-:]/g, '').replace('T', '-')}`;
    const commit = (): Promise<void> => this.store.transaction((tx) => this.insertRows(tx, rescue, name));
    const place = volumes.reduce((inner, trees) => () => this.placed(trees, rescue.mark, name, inner), commit);
    const inTurn = (): Promise<void> => this.runtime.exclusiveSoon(instance.id, 'snapshot', place, PATIENCE_MS);
    const custom = volumes.filter(({ volume }) => volume.type === 'custom');
    await custom.reduce((inner, trees) => () => this.volumeTurns.run(trees.volume, inner), inTurn)();
    this.volumes.link(rootVolumeOf(instance));
    this.log.info({ instance: instance.name, project: instance.project, snapshot: name }, 'saved the data of a lost member as a snapshot');
  }

  /** The directory first, the row last, as for every snapshot. */
  private placed(trees: VolumeTrees, mark: string, name: string, commit: () => Promise<void>): Promise<void> {
    const { volume, driver, replicas, pool } = trees;
    const snapshot = { ...trees.live, snapshot: name };
    if (this.store.readNow((view) => findVolumeSnapshot(view, volume.id, name)) !== undefined)
      throw conflict(`Snapshot "${volume.name}/${name}" already exists. Rename it`);
    return this.intents.run(volume, { snapshot: name }, async (undo) => {
      // An earlier attempt may have left it. The rows of that attempt can only be committed instead of these, with the same content.
      if (!(await driver.snapshots.list(pool, trees.live)).includes(name)) await replicas.promoteSnapshot(pool, trees.tree(mark), snapshot);
      undo.add('remove the snapshot', async () => {
        if ((await this.store.read((view) => findVolumeSnapshot(view, volume.id, name))) === undefined)
          await driver.snapshots.delete(pool, snapshot);
      });
      await commit();
    });
  }

  private async insertRows(tx: Tx, { instance: given, diverged, volumes }: Rescue, name: string): Promise<void> {
    const { instance } = planOn(tx, given.id, given.nodeId);
    const row = findReplicaById(tx, diverged.id);
    if (row?.state !== 'diverged' || row.since !== diverged.since) throw conflict('The data of the member has been saved already');
    const description = `What cluster member "${findNodeById(tx, row.nodeId)?.name}" had when it was lost`;
    const common = { name, description, createdAt: row.since, expiresAt: undefined };
    for (const { volume } of volumes) {
      const now = findVolumeById(tx, volume.id);
      if (now?.name !== volume.name || now.pool !== volume.pool || now.project !== volume.project)
        throw conflict('The volumes of the instance were changed during the transfer');
      await insertRescuedVolumeSnapshot(tx, { ...common, volumeId: volume.id, config: now.config });
      if (volume.type === 'custom') continue;
      const config = { ...instance.config, 'volatile.uuid.generation': instance.config['volatile.uuid'] ?? '' };
      await insertRescuedInstanceSnapshot(tx, { ...common, instanceId: instance.id, stateful: false, config, devices: instance.devices });
      tx.emit(snapshotEvent(undefined, 'instance-snapshot-created', instance, name));
    }
    changeReplica(tx, row, { state: 'copy' });
    const failover = findFailover(tx, instance.id);
    if (failover?.at === row.since && volumes.length > 0) putFailover(tx, instance.id, { ...failover, snapshot: name });
  }
}
