import { join } from 'node:path';
import type { UsageHistory, UsageRange, UsageSeries } from '@incus/api/host/usage.js';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import { mkdir, readdir, unlink } from '@incus/drivers/host/lanes/files.js';
import { port } from '../../core/port.js';
import { readRows, writeSamples } from './history-file.js';
import { mergeRows, RINGS, rowsOf, type Sample, SERIES, stepAt } from './round-robin.js';

/** The key of the member's own history. */
export const SERVER_KEY = 'server';

/**
 * The key of an instance's history. A rename and a move keep both parts. A restored or replaced database may give the id to a different
 * instance, and an imported backup has the creation time of its original.
 */
export const historyKeyOf = ({ id, createdAt }: { readonly id: number; readonly createdAt: string }): string =>
  `${id}-${createdAt.replaceAll(/\D/g, '').slice(0, 32)}`;

/** While nothing can be written, older samples are dropped. */
const UNWRITTEN_MS_MAX = 3_600_000;
const UNWRITTEN_MAX = 360;

/** The history files of one member, and the samples that are not written yet. It keeps no file open and no content in memory. */
export class UsageStore {
  private readonly unwritten = new Map<string, Sample[]>();
  private queue: Promise<unknown> = Promise.resolve();

  /** @param databases The directory `database` of the daemon. */
  constructor(
    private readonly databases: string,
    private readonly isClockTrusted: () => boolean = () => true,
  ) {}

  private get directory(): string {
    return join(this.databases, 'usage');
  }

  /** Readers see the sample at once. One with a distrusted time is dropped: it would overwrite the rows of a different time. */
  add(key: string, sample: Sample): void {
    if (!this.isClockTrusted()) return;
    const recent = (this.unwritten.get(key) ?? []).filter(({ toMs }) => sample.toMs - toMs < UNWRITTEN_MS_MAX);
    this.unwritten.set(key, [...recent.slice(1 - UNWRITTEN_MAX), sample]);
  }

  /** Writes samples at once, oldest first. */
  write(key: string, samples: readonly Sample[]): Promise<void> {
    return this.serially(() => this.writeNow(key, samples));
  }

  /**
   * Writes the added samples. Those of a file that fails stay in memory.
   * @throws The first failure, after all files were tried
   */
  async flush(): Promise<void> {
    const failures: unknown[] = [];
    const keys = [...this.unwritten.keys()];
    for (const key of keys) await this.serially(() => this.flushOne(key)).catch((error: unknown) => void failures.push(error));
    if (failures.length > 0) throw failures[0];
  }

  /** The steps of a range, up to the one that contains `endMs`. */
  read(key: string, range: UsageRange, endMs: number): Promise<Omit<UsageHistory, 'totals'>> {
    return this.serially(async () => {
      const ring = RINGS[range];
      const first = stepAt(ring, endMs) - ring.rows + 1;
      const rows = await readRows(join(this.directory, key), ring, first);
      for (const [step, row] of rowsOf(ring, this.unwritten.get(key) ?? []))
        if (step >= first && step < first + ring.rows) rows[step - first] = mergeRows(rows[step - first], row);
      const series = SERIES.map((name, index) => [name, rows.map((row) => shown(row?.values[index], name === 'cpu' ? 10_000 : 1))]);
      return { start: first * ring.stepSeconds, step: ring.stepSeconds, series: Object.fromEntries(series) as UsageSeries };
    });
  }

  async keys(): Promise<string[]> {
    return [...new Set([...((await ifPresent(readdir(this.directory))) ?? []), ...this.unwritten.keys()])];
  }

  remove(key: string): Promise<void> {
    return this.serially(async () => {
      this.unwritten.delete(key);
      await ifPresent(unlink(join(this.directory, key)));
    });
  }

  private async flushOne(key: string): Promise<void> {
    const samples = this.unwritten.get(key);
    if (samples === undefined) return;
    await this.writeNow(key, samples);
    const later = this.unwritten.get(key)?.filter((sample) => !samples.includes(sample)) ?? [];
    if (later.length > 0) this.unwritten.set(key, later);
    else this.unwritten.delete(key);
  }

  private async writeNow(key: string, samples: readonly Sample[]): Promise<void> {
    const write = (): Promise<void> => writeSamples(join(this.directory, key), samples);
    if (await ifPresent(write().then(() => true))) return;
    await mkdir(this.directory, { mode: 0o700 });
    await write();
  }

  /** One file at a time: readers see no half-done write, and the thread pool stays free for others. */
  private serially<T>(work: () => Promise<T>): Promise<T> {
    const result = this.queue.then(work);
    this.queue = result.catch(() => undefined);
    return result;
  }
}
export const UsageStoreOf = port('UsageStore');

const shown = (value: number | undefined, precision: number): number | null =>
  value !== undefined && Number.isFinite(value) ? Math.round(value * precision) / precision : null;
