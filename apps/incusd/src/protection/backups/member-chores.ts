import { Inject, Injectable } from '@nestjs/common';
import type { JobPlan } from './jobs/job-plans.js';
import { JobWarnings } from './jobs/job-warnings.js';
import { OwnJobs } from './jobs/own-jobs.js';
import { DiskBackups } from './making/disk-backups.js';
import { ScratchInstances } from './restoring/scratch-instances.js';

/** This member's share of the work around backups. */
@Injectable()
export class MemberChores {
  constructor(
    @Inject(OwnJobs) readonly jobs: OwnJobs,
    @Inject(JobWarnings) private readonly warnings: JobWarnings,
    @Inject(DiskBackups) private readonly disks: DiskBackups,
    @Inject(ScratchInstances) private readonly scratch: ScratchInstances,
  ) {}

  warn(plans: readonly JobPlan[]): void {
    this.warnings.update(plans);
  }

  /** Removes what is left of disks that have gone, and of interrupted trial restores. */
  async sweep(): Promise<void> {
    await this.disks.sweep();
    await this.scratch.sweep();
  }
}
