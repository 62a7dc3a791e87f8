import { Inject, Injectable } from '@nestjs/common';
import type { Store, View } from '@incus/db/store/store.js';
import type { FailoverProtection, Protection, RestoreProtection } from '@incus/api/cluster/protection.js';
import { idsByName } from '@incus/db/repositories/instances/instance-ids.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { sharedDriverOf } from '@incus/db/repositories/storage/remote-volumes.js';
import { listBuckets } from '@incus/db/repositories/storage/storage-buckets.repository.js';
import type { ObjectOutlook, Outlook, RestorePoint } from '../backups/restore-outlook.js';
import { customVolumes } from '../backups/server/lost-content.js';
import { type FailoverGap, noFailover } from '../healing/failover-plans.js';
import { rootPool } from '../../instances/core/device-selectors.js';
import type { Outlooks } from './kept-outlook.js';
import { ClusterInstances } from '../../core/member/own-instances/cluster-instances.js';
import { DerivedFacts } from '../../core/member/own-instances/derived-facts.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { KEPT_SLICE, SlicedRead } from '../../core/sliced-read.js';

const ALONE = noFailover('none', 'not-clustered', 'The server is not in a cluster');
/** The reason itself may name an instance of a different project. */
const OF_USER = 'It goes with the instance that uses it';
const EVERYWHERE: FailoverProtection = { status: 'automatic', member: '', loses_seconds: 0, reason: '', proven_at: null };

const NOT_REPLICATED = noFailover('none', 'not-replicated', 'It is neither replicated nor on a shared pool');

type InstancePlace = Pick<Protection, 'name' | 'project' | 'location' | 'pool'>;

function placeOf(_view: View, { name, project, location, expandedDevices }: InstanceRecord): InstancePlace {
  return { name, project, location, pool: rootPool(expandedDevices) };
}

/** As long as a weekly schedule takes, and a day. */
const STAND_IN_MS = 8 * 86_400_000;

/** Whether a backup on a different disk is about as new as one of this time. */
const standsIn = ({ isOnSameDisk, restorableTo }: RestorePoint, time: string | undefined): boolean =>
  !isOnSameDisk && restorableTo !== undefined && Date.parse(time ?? restorableTo) - Date.parse(restorableTo) < STAND_IN_MS;

const restoresOf = (outlook: ObjectOutlook | undefined): RestoreProtection[] =>
  (outlook?.points ?? []).map(({ repository, restorableTo, backup, problem, leftOut, isOnSameDisk, isOverdue, drill }) => ({
    repository,
    restorable_to: restorableTo ?? null,
    backup: backup ?? '',
    problem: problem || (outlook?.omission ?? ''),
    left_out: [...leftOut],
    same_disk: isOnSameDisk && !outlook?.points.some((other) => standsIn(other, restorableTo)),
    overdue: isOverdue,
    proven_at: (restorableTo && drill?.passedAt) ?? null,
    drill_error: drill?.error ?? '',
  }));

/** Joins the outlooks with the objects of the database. */
@Injectable()
export class ProtectionRows {
  private readonly places: DerivedFacts<InstancePlace>;

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(ClusterInstances) instances: ClusterInstances,
  ) {
    this.places = new DerivedFacts(instances, 'place', placeOf);
  }

  /** @param backups Undefined: nothing is known about them. */
  async all(failovers: Outlooks, backups: Outlook | undefined): Promise<Protection[]> {
    return protectionRows(new SlicedRead(this.store), this.thisMember.isClustered, await this.places.read(), failovers, backups);
  }
}

async function protectionRows(
  read: SlicedRead,
  isClustered: boolean,
  places: ReadonlyMap<number, InstancePlace>,
  failovers: Outlooks,
  backups: Outlook | undefined,
): Promise<Protection[]> {
  const place = ({ name, project, location }: Pick<Protection, 'name' | 'project' | 'location'>) => ({
    name,
    project,
    location: isClustered ? location : '',
  });
  const orNone = (failover: FailoverProtection | undefined, gap: FailoverGap, reason: string): FailoverProtection =>
    isClustered ? (failover ?? noFailover('none', gap, reason)) : ALONE;
  const ofVolumes = new Map<number, FailoverProtection>();
  const rowOf = (instanceId: number): Protection | [] => {
    const instance = places.get(instanceId);
    if (instance === undefined) return [];
    const { outlook: failover, volumeIds = [] } = failovers.get(instanceId) ?? {};
    // The first volume is the root. A volume of two instances goes with the one that can fail over.
    if (failover !== undefined)
      for (const id of volumeIds.slice(1))
        if (ofVolumes.get(id)?.status !== 'automatic')
          ofVolumes.set(id, {
            ...failover,
            reason: failover.reason && OF_USER,
            x_code: failover.x_code && ('follows-instance' satisfies FailoverGap),
          });
    return {
      type: 'instance',
      name: instance.name,
      project: instance.project,
      location: isClustered ? instance.location : '',
      pool: instance.pool,
      failover: isClustered ? (failover ?? NOT_REPLICATED) : ALONE,
      restores: restoresOf(backups?.instances.get(instanceId)),
    };
  };
  const instances = await read.collect(read.now(idsByName), (_view, slice) => slice.flatMap(rowOf), KEPT_SLICE);
  const volumes = await read.map(
    read.now(customVolumes),
    (view, volume): Protection => ({
      ...{ type: 'volume', ...place(volume), pool: volume.pool },
      failover: orNone(
        sharedDriverOf(view, volume.pool) === undefined ? ofVolumes.get(volume.id) : EVERYWHERE,
        'follows-instance',
        'No replicated instance uses it',
      ),
      restores: restoresOf(backups?.volumes.get(volume.id)),
    }),
  );
  const buckets = read
    .now((view) => listBuckets(view, {}))
    .map(
      (bucket): Protection => ({
        type: 'bucket',
        ...place({ ...bucket, location: bucket.location ?? '' }),
        pool: bucket.pool,
        failover: orNone(bucket.nodeId === null ? EVERYWHERE : undefined, 'not-replicable', 'Buckets in local pools are not replicated'),
        restores: restoresOf(backups?.buckets.get(bucket.id)),
      }),
    );
  return [...instances, ...volumes, ...buckets];
}
