import { setTimeout as pause } from 'node:timers/promises';
import { Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { findFence, findLeaseMs } from '@incus/db/repositories/cluster/nodes-leases.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { MemberLease } from '@incus/drivers/instance/lease/member-lease.js';
import { Settings } from '../config/settings.js';
import { Log } from '../log.js';
import { type ThisMember, ThisMemberOf } from '../member/this-member.js';
import { StoreOf } from '../store.port.js';

const EVERY_MS = 500;

/**
 * Keeps the lease across a restart of the daemon: while pools and networks start, which `LeaseRenewer` has to wait for, and once more
 * at the very end. It only extends a lease that is still held, by what this member has promised.
 */
@Injectable()
export class LeaseKeeper {
  private readonly lease: MemberLease;
  private readonly relieved = new AbortController();
  private rounds: Promise<void> = Promise.resolve();

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Settings { paths }: Settings,
    @Log private readonly log: Log,
  ) {
    this.lease = new MemberLease(paths.run, paths.sidecar);
  }

  start(): void {
    this.rounds = this.keep();
  }

  /** Call before `LeaseRenewer` starts. */
  async relieve(): Promise<void> {
    this.relieved.abort();
    await this.rounds;
  }

  async stop(): Promise<void> {
    await this.relieve();
    await this.extend();
  }

  private async keep(): Promise<void> {
    const { signal } = this.relieved;
    while (!signal.aborted && this.lease.current?.state === 'held') {
      await this.extend();
      await pause(EVERY_MS, undefined, { signal }).catch(() => undefined);
    }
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
      const { current } = this.lease;
      if (current?.state === 'held') this.lease.extend(askedAtNs + BigInt(promisedMs) * 1_000_000n, current.epoch);
    } catch (error) {
      if (!(error instanceof Fault) || error.kind !== 'unavailable')
        this.log.error({ err: error }, 'could not renew the lease of this member');
    }
  }
}
