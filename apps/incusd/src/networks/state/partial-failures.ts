import { Inject, Injectable } from '@nestjs/common';
import type { NetworkRecord } from '@incus/db/repositories/networks/networks.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { NetworkSpec } from '@incus/drivers/network/driver.js';
import { type FailedPart, PartlyApplied } from '@incus/drivers/network/partly-applied.js';
import type { ApplyFailure } from '../../core/member/apply-failures.js';
import { StoreOf } from '../../core/store.port.js';
import { NetworkAvailability } from './network-availability.js';

interface Parts {
  /** The revision of the database at which this member first saw each link, by the name of its transit switch. */
  readonly since: ReadonlyMap<string, number>;
  readonly failed: readonly FailedPart[];
}

/**
 * The NICs and links that are missing from networks that are otherwise in effect. A failed link counts against the change that added
 * it, and never against a later forward or ACL. A NIC counts against no change: one that would lack an address is refused beforehand.
 */
@Injectable()
export class PartialFailures {
  private readonly networks = new Map<number, Parts>();

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(NetworkAvailability) private readonly availability: NetworkAvailability,
  ) {}

  /** Runs a driver's work. Missing parts make the network `Unavailable`, so that it is retried. @throws Any other failure. */
  async record({ id, overlay }: NetworkSpec, apply: () => Promise<void>): Promise<void> {
    const known = this.networks.get(id);
    const since = new Map(overlay?.transits?.map(({ name }) => [name, known?.since.get(name) ?? this.store.revision]));
    this.networks.set(id, { since, failed: [] });
    try {
      await apply();
    } catch (error) {
      if (!(error instanceof PartlyApplied)) throw error;
      this.networks.set(id, { since, failed: error.parts });
      this.availability.setUnavailable(id, error.message);
    }
  }

  of({ id, project, name }: Pick<NetworkRecord, 'id' | 'project' | 'name'>): ApplyFailure[] {
    const { since, failed = [] } = this.networks.get(id) ?? {};
    return failed.map(({ fault, transit = '' }) => ({
      ...{ type: 'network', project, name },
      reason: fault.message,
      revision: since?.get(transit) ?? 0,
    }));
  }

  /** Forgets all other networks. */
  keepOnly(ids: ReadonlySet<number>): void {
    for (const id of this.networks.keys()) if (!ids.has(id)) this.networks.delete(id);
  }
}
