import { Inject, Injectable } from '@nestjs/common';
import { messageOf } from '@incus/base/fault.js';
import type { NetworkRecord } from '@incus/db/repositories/networks/networks.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { Log } from '../../core/log.js';
import { type AppliedObject, type ApplyFailure, ApplyFailures } from '../../core/member/apply-failures.js';
import { StoreOf } from '../../core/store.port.js';
import { NetworkAvailability } from './network-availability.js';
import { PartialFailures } from './partial-failures.js';

const objectOf = ({ project, name }: NetworkRecord): AppliedObject => ({ type: 'network', project, name });

/** Records the outcome of reconciling each network: in its status, in the log, and for requests that wait for a change. */
@Injectable()
export class NetworkFailures {
  private readonly failures = new ApplyFailures();

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(NetworkAvailability) private readonly availability: NetworkAvailability,
    @Inject(PartialFailures) private readonly partial: PartialFailures,
    @Log private readonly log: Log,
  ) {}

  /** The IDs of the networks that have to be retried. */
  get unavailable(): number[] {
    return [...this.availability.unavailable.keys()];
  }

  markAvailable(id: number): void {
    this.availability.setAvailable(id);
  }

  /** A failure makes the network `Unavailable`. @param wanted Describes what `work` applies; see {@link ApplyFailures.note}. */
  async applying(network: NetworkRecord, work: () => Promise<void>, wanted: () => string): Promise<void> {
    try {
      await work();
      this.failures.clear(objectOf(network));
    } catch (error) {
      this.failures.note(objectOf(network), error, { wanted: wanted(), revision: this.store.revision });
      this.availability.setUnavailable(network.id, messageOf(error));
      this.log.error({ err: error, network: network.name, project: network.project }, 'could not start a network');
    }
  }

  async removing(network: NetworkRecord, work: () => Promise<void>): Promise<void> {
    try {
      await work();
      this.markAvailable(network.id);
      this.failures.clear(objectOf(network));
    } catch (error) {
      this.failures.note(objectOf(network), error, { wanted: 'deleted', revision: this.store.revision });
      this.log.error({ err: error, network: network.name }, 'could not remove a deleted network from this member');
    }
  }

  /** A failure is only logged: nothing retries it. */
  async stopping(network: NetworkRecord, work: () => Promise<void>): Promise<void> {
    await work().catch((error: unknown) =>
      this.log.error({ err: error, network: network.name, project: network.project }, 'could not stop a network'),
    );
  }

  /**
   * Lists the failures of the networks that a pass has applied or removed, and forgets those of all others.
   * @param stored The IDs of this member's networks in the database.
   */
  afterPass(applied: readonly NetworkRecord[], deleted: readonly NetworkRecord[], stored: ReadonlySet<number>): ApplyFailure[] {
    this.failures.keepOnly([...applied, ...deleted].map(objectOf));
    this.partial.keepOnly(stored);
    return this.of(applied);
  }

  /** All recorded failures, and the parts that these networks lack. */
  of(networks: readonly NetworkRecord[]): ApplyFailure[] {
    return [...this.failures.all, ...networks.flatMap((network) => this.partial.of(network))];
  }

  /** Forgets what is recorded by ID. Networks have different IDs after the database was replaced. */
  forgetIds(): void {
    this.availability.forgetAll();
    this.partial.keepOnly(new Set());
  }
}
