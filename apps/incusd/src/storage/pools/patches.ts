import { Injectable } from '@nestjs/common';
import type { LocalStore } from '@incus/db/local/local-store.js';
import { repairVolumeSnapshots } from '@incus/db/repositories/instances/instance-descriptions.repository.js';
import { keepFirstLayout, listVmsOfFirstLayout } from '@incus/db/repositories/instances/vm-hardware.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { clock } from '../../core/clock.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { Log } from '../../core/log.js';
import { LocalStoreOf, StoreOf } from '../../core/store.port.js';

/**
 * One-time repairs of a member's state, by Incus' names; ours begin with `x_`. Those that the member's own database does not list are carried out
 * at its start; operators remove a name to have a repair done again.
 */
@Injectable()
export class Patches {
  private readonly repairs: Readonly<Record<string, () => Promise<void>>> = {
    // Reservations are made anew from the database whenever a network starts.
    dnsmasq_entries_include_device_name: () => Promise.resolve(),
    storage_missing_snapshot_records: () => this.repairSnapshots(),
    x_vm_hardware: () => this.keepVmLayouts(),
  };

  constructor(
    @StoreOf private readonly store: Store,
    @LocalStoreOf private readonly local: LocalStore,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Log private readonly log: Log,
  ) {}

  async start(): Promise<void> {
    for (const name of this.local.pendingPatches()) {
      try {
        await this.repairs[name]?.();
        this.local.patchApplied(name, clock.nowMs());
        this.log.info({ patch: name }, 'patch applied');
      } catch (error) {
        this.log.error({ err: error, patch: name }, 'data patch failed; the next start retries it');
      }
    }
  }

  private async keepVmLayouts(): Promise<void> {
    // Most members have no such VM, and must not wait for a quorum at their start.
    if (this.store.readNow((view) => listVmsOfFirstLayout(view, this.thisMember.id)).length === 0) return;
    await this.store.transaction(async (tx) => keepFirstLayout(tx, this.thisMember.id));
  }

  private async repairSnapshots(): Promise<void> {
    const count = await this.store.transaction((tx) => repairVolumeSnapshots(tx, this.thisMember.id));
    if (count > 0) this.log.warn({ count }, 'restored missing snapshot rows');
  }
}
