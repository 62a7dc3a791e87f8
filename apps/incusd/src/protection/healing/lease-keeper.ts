import { Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { findFence, findLeaseMs } from '@incus/db/repositories/cluster/nodes-leases.repository.js';
import { globalConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { MemberLease } from '@incus/drivers/instance/lease/member-lease.js';
import { nsOf } from '@incus/drivers/instance/lease/lease-file.js';
import { Settings } from '../../core/config/settings.js';
import { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { healingThresholdMs, leaseMsOf } from './terms.js';

const EVERY_MS = 500;

/**
 * Keeps the lease across a restart of the daemon: while pools and networks start, which `LeaseRenewer` has to wait for, and once more
 * at the very end. It only extends a lease that is still held, by what this member has promised.
 */
@Injectable()
export class LeaseKeeper {
  private readonly lease: MemberLease;
  private readonly rounds = new Loop(
    () => this.keep(),
    (err) => this.log.error({ err }, 'could not renew the lease of this member'),
  );

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Settings { paths }: Settings,
    @Log private readonly log: Log,
  ) {
    this.lease = new MemberLease(paths.run, paths.sidecar);
  }

  start(): void {
    void this.rounds.now();
  }

  /** Call before `LeaseRenewer` starts. */
  relieve(): Promise<void> {
    return this.rounds.stop();
  }

  async stop(): Promise<void> {
    await this.relieve();
    await this.extend();
  }

  private async keep(): Promise<void> {
    if (this.lease.current?.state !== 'held') return;
    await this.extend();
    this.rounds.after(EVERY_MS);
  }

  private async extend(): Promise<void> {
    if (this.lease.current?.state !== 'held') return;
    const { id } = this.thisMember;
    // What is read may be as old as the question.
    const askedAtNs = process.hrtime.bigint();
    try {
      await this.store.caughtUp(0);
      const promisedMs = this.store.readNow((view) => (findFence(view, id) === undefined ? findLeaseMs(view, id) : undefined));
      if (promisedMs === undefined) return;
      await this.lease.guard();
      // The promise may include the timeout of a watchdog.
      const leaseMs = Math.min(promisedMs, leaseMsOf(healingThresholdMs(globalConfigNow(this.store)) ?? Infinity));
      this.lease.prolong(askedAtNs + nsOf(leaseMs));
    } catch (error) {
      if (!(error instanceof Fault) || error.kind !== 'unavailable')
        this.log.error({ err: error }, 'could not renew the lease of this member');
    }
  }
}
