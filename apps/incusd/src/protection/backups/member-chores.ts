import { Inject, Injectable } from '@nestjs/common';
import { isWitness } from '@incus/db/repositories/cluster/witnesses.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import type { JobPlan } from './jobs/job-plans.js';
import { JobWarnings } from './jobs/job-warnings.js';
import { DiskBackups } from './making/disk-backups.js';
import { ScratchInstances } from './restoring/scratch-instances.js';

/** This member's share of the work around backups. */
@Injectable()
export class MemberChores {
  constructor(
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Inject(JobWarnings) private readonly warnings: JobWarnings,
    @Inject(DiskBackups) private readonly disks: DiskBackups,
    @Inject(ScratchInstances) private readonly scratch: ScratchInstances,
  ) {}

  /** A job that any member could run is for the first that is online. Should two think so, the claim decides. */
  isOwn({ subject }: Pick<JobPlan, 'subject'>): boolean {
    const { id, isWitness: holdsNothing } = this.thisMember;
    if (subject?.nodeId !== undefined) return subject.nodeId === id;
    return !holdsNothing && !this.peers.reachable().some((node) => node.id < id && !isWitness(node));
  }

  warn(plans: readonly JobPlan[], nowMs: number): void {
    this.warnings.update(plans, nowMs);
  }

  /** Removes what is left of disks that have gone, and of interrupted trial restores. */
  async sweep(): Promise<void> {
    await this.disks.sweep();
    await this.scratch.sweep();
  }
}
