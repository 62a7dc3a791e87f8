import { followingReplica } from '../../ovsdb/following-replica.js';
import type { OvsdbReplica } from '../../ovsdb/ovsdb-replica.js';
import type { OvsdbRemote } from '../../ovsdb/ovsdb-connection.js';
import { referredRows } from '../../ovsdb/ovsdb-values.js';

const COLUMNS = { Availability_Zone: ['name'], Gateway: ['name', 'availability_zone'] };
/** A database that did not answer is asked again after this time. */
const RETRY_MS = 60_000;

/** Tracks the gateway chassis for other deployments, as `ovn-ic` records them. A database is followed while a network needs it. */
export class TransitGateways {
  private readonly replicas = new Map<string, OvsdbReplica>();
  /** By network, the databases that it needs. */
  private readonly users = new Map<number, readonly string[]>();
  /** Databases that did not answer: networks do not wait for them again before the next try. */
  private readonly failures = new Map<string, unknown>();
  private retry: NodeJS.Timeout | undefined;

  /** @param onChange Called when a gateway is added or removed. */
  constructor(private readonly onChange: () => void) {}

  /** Sets the databases that a network needs. */
  follow(network: number, remotes: readonly OvsdbRemote[]): void {
    if (remotes.length === 0) this.users.delete(network);
    else this.users.set(network, remotes.map(keyOf));
    const needed = new Set([...this.users.values()].flat());
    for (const [key, replica] of this.replicas) {
      if (needed.has(key)) continue;
      this.replicas.delete(key);
      replica.close();
    }
  }

  /** @param zone The name of the deployment's availability zone. @throws Fault `unavailable` */
  async of(remote: OvsdbRemote, zone: string): Promise<string[]> {
    const key = keyOf(remote);
    if (this.failures.has(key)) throw this.failures.get(key);
    const replica = this.replicaOf(key, remote);
    try {
      await replica.use();
    } catch (error) {
      this.failures.set(key, error);
      this.tryLater();
      throw error;
    }
    const [id] = [...replica.rows('Availability_Zone')].find(([, row]) => row['name'] === zone) ?? [];
    const gateways = [...replica.rows('Gateway').values()].filter((row) => referredRows(row['availability_zone'])[0] === id);
    return id === undefined ? [] : gateways.map((row) => String(row['name'])).toSorted();
  }

  close(): void {
    clearTimeout(this.retry);
    for (const replica of this.replicas.values()) replica.close();
    this.replicas.clear();
  }

  private replicaOf(key: string, remote: OvsdbRemote): OvsdbReplica {
    const known = this.replicas.get(key);
    if (known !== undefined) return known;
    const options = { database: 'OVN_IC_Southbound', tables: COLUMNS, remote: () => remote };
    const replica = followingReplica(options, () => {
      // A database that no network needs any more is not retried.
      if (this.replicas.has(key)) this.onChange();
    });
    this.replicas.set(key, replica);
    return replica;
  }

  private tryLater(): void {
    clearTimeout(this.retry);
    this.retry = setTimeout(() => {
      this.failures.clear();
      this.onChange();
    }, RETRY_MS);
    this.retry.unref();
  }
}

const keyOf = (remote: OvsdbRemote): string => JSON.stringify(remote);
