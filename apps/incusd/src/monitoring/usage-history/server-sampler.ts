import { availableParallelism, cpus, totalmem } from 'node:os';
import { Injectable } from '@nestjs/common';
import type { UsageHistory } from '@incus/api/host/usage.js';
import { HostUsage } from '@incus/drivers/host/usage/host-usage.js';
import { statfs } from '@incus/drivers/host/lanes/files.js';
import { orLate } from '@incus/drivers/host/lanes/unless-late.js';
import { Settings } from '../../core/config/settings.js';
import { Log } from '../../core/log.js';
import { LastingFailure } from './lasting-failure.js';
import { now, UsageMeter } from './usage-meter.js';
import { SERVER_KEY, type UsageStore, UsageStoreOf } from './usage-store.js';

const DISK_EVERY_MS = 55_000;

/** Reads the host of this member, and adds its samples to the store. */
@Injectable()
export class ServerSampler {
  private readonly host = new HostUsage();
  private readonly meter = new UsageMeter();
  private readonly failure: LastingFailure;
  private disk: { readonly used: number; readonly total: number } | undefined;
  private diskDueMs = 0;

  constructor(
    @Settings private readonly settings: Settings,
    @UsageStoreOf private readonly histories: UsageStore,
    @Log log: Log,
  ) {
    this.failure = new LastingFailure(log, 'could not read the usage of this server');
  }

  get totals(): UsageHistory['totals'] {
    return {
      cpu: cpus().length || availableParallelism(),
      memory: totalmem(),
      ...(this.disk === undefined ? {} : { disk: this.disk.total }),
    };
  }

  /** Never rejects. */
  async round(): Promise<void> {
    await this.failure.attempt(async () => {
      const isKnown = performance.now() < this.diskDueMs || (await this.measureDisk());
      this.histories.add(SERVER_KEY, this.meter.sample({ ...this.host.read(), diskBytes: isKnown ? this.disk?.used : undefined }, now()));
    });
  }

  /** @returns Whether it has answered */
  private async measureDisk(): Promise<boolean> {
    const space = await orLate(this.settings.paths.databases, () => statfs(this.settings.paths.dir));
    if (space === 'late') return false;
    this.disk = { used: (space.blocks - space.bfree) * space.bsize, total: space.blocks * space.bsize };
    this.diskDueMs = performance.now() + DISK_EVERY_MS;
    return true;
  }
}
