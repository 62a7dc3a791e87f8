import { Inject, Injectable } from '@nestjs/common';
import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import { formatByteSizeIec } from '@incus/api/values/units.js';
import { Fault } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { PoolMounts } from '../../../storage/pools/pool-mounts.js';
import { Loop } from '../../../core/loop.js';

const LOOK_MS = 1_000;
/** What a drill leaves free for the instances of a pool. */
const RESERVE = { share: 0.05, bytesMax: 2 * 1024 ** 3 };

/** Keeps a drill from filling the pools of the live instances. */
@Injectable()
export class DrillSpace {
  constructor(@Inject(PoolMounts) private readonly mounts: PoolMounts) {}

  /** Checks the space first, and ends `work` if it runs out all the same. @throws Fault `unavailable` */
  async during<T>(backups: readonly RepositoryBackup[], signal: AbortSignal, work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const pools = this.mounts.names.filter((name) => backups.some(({ pool }) => pool === name));
    // The size of a disk includes its holes.
    const sized = backups.some(({ type }) => type === 'virtual-machine') ? [] : backups;
    const bytesIn = (pool: string): number => sized.reduce((sum, one) => sum + (one.pool === pool ? one.size : 0), 0);
    for (const pool of pools) await this.require(pool, bytesIn(pool));
    const full = new AbortController();
    const watch = new Loop(
      async () => {
        for (const pool of pools) await this.require(pool, 0);
        watch.after(LOOK_MS);
      },
      (error) => full.abort(error),
    );
    watch.after(LOOK_MS);
    try {
      return await work(AbortSignal.any([signal, full.signal]));
    } catch (error) {
      throw full.signal.aborted ? full.signal.reason : error;
    } finally {
      await watch.stop();
    }
  }

  private async require(pool: string, bytes: number): Promise<void> {
    const { driver, spec } = this.mounts.usable(pool);
    const { total, used } = (await driver.pools.resources(spec)).space;
    const needed = bytes + Math.min(total * RESERVE.share, RESERVE.bytesMax);
    if (total - used >= needed) return;
    const sizes = `${formatByteSizeIec(total - used, 1)} are free, and ${formatByteSizeIec(Math.ceil(needed), 1)} needed`;
    throw new Fault('unavailable', `Pool ${quote(pool)} has too little space for the drill: ${sizes}`);
  }
}
