import { replicationIntervalMs } from '@incus/api/instances/replication-config.js';
import { quote } from '@incus/api/values/go-text.js';
import type { ReplicationPlan } from '@incus/db/repositories/replication/replication-plans.js';
import { SLOW_WORK } from '../../core/operations/slow-work.js';

/** An update may then be two seconds late before a failover loses more than five. */
const SHORT = '3s';
const LONG = '1m';
const FREQUENT_MS = 5_000;
/** The slots of one project: more copies would wait for each other. Each also costs CPU time while its guest is idle. */
const FREQUENT_COPIES_MAX = SLOW_WORK.replication.slots / 2;

/** Chooses `replication.interval` for the instances of one request. */
export class IntervalChoice {
  /** By the sending member, the copies that are updated every few seconds. */
  private readonly frequent = new Map<number, number>();

  /** @param present Of all replicated instances. @param hasStreams Whether a pool finds its changes without reading every directory. */
  constructor(
    present: readonly ReplicationPlan[],
    private readonly hasStreams: (pool: string) => boolean,
  ) {
    for (const { instance, targets } of present)
      if (replicationIntervalMs(instance.expandedConfig) <= FREQUENT_MS) this.count(instance.nodeId, targets.length);
  }

  take({ instance, volumes, targets }: ReplicationPlan): { readonly interval: string; readonly note: string } {
    const slow = volumes.find(({ pool }) => !this.hasStreams(pool));
    if (slow !== undefined)
      return { interval: LONG, note: `Pool ${quote(slow.pool)} is copied every ${LONG}. A btrfs or zfs pool is copied every ${SHORT}` };
    if ((this.frequent.get(instance.nodeId) ?? 0) + targets.length > FREQUENT_COPIES_MAX) {
      const limit = `Member ${quote(instance.location)} updates at most ${FREQUENT_COPIES_MAX} replicas every ${SHORT}`;
      return { interval: LONG, note: `${limit}, and further ones every ${LONG}, unless you choose an interval` };
    }
    this.count(instance.nodeId, targets.length);
    return {
      interval: SHORT,
      note: `Updates every ${SHORT} use CPU time, and wear disks while an instance writes. A longer interval costs less`,
    };
  }

  private count(nodeId: number, copies: number): void {
    this.frequent.set(nodeId, (this.frequent.get(nodeId) ?? 0) + copies);
  }
}
