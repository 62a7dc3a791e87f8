import { join } from 'node:path';
import type { ConfirmedMs } from '@incus/base/clock.js';
import { appendFileSync, existsSync, mkdirSync, readdirSync } from '@incus/drivers/host/lanes/blocking.js';
import { readdir, readFile, rm, stat } from '@incus/drivers/host/lanes/files.js';
import { lanes } from '@incus/drivers/host/lanes/lanes.js';
import { clock } from '../../clock.js';
import type { Log } from '../../log.js';

export interface FileLimits {
  readonly fileBytes: number;
  readonly totalBytes: number;
  readonly files: number;
}

const LIMITS: FileLimits = { fileBytes: 2 ** 20, totalBytes: 32 * 2 ** 20, files: 500 };
/** Files expire as a whole, so none is used for longer. */
const FILE_USED_MS = 24 * 3600_000;
/** Lines that wait in memory for room on the disk. */
const UNWRITTEN_MAX = 1000;

export interface HistoryFile {
  /** When it was last written. */
  readonly modifiedMs: number;
  /** Written by this daemon, not by an earlier one. */
  readonly isOwn: boolean;
  read(): Promise<Buffer>;
}

export interface FileOptions {
  readonly directory: string;
  readonly log: Log;
  /** Lines that each new file begins with, because they must outlive the old files. */
  readonly carriedOver: () => readonly string[];
  /** Files that were last written longer ago than `keptMs` are deleted. */
  readonly retention: () => { readonly nowMs: ConfirmedMs; readonly keptMs: number };
  readonly limits?: FileLimits;
}

const numbersIn = (names: readonly string[]): number[] =>
  names.flatMap((name) => (/^[1-9]\d{0,14}\.log$/.test(name) ? [Number.parseInt(name, 10)] : [])).sort((a, b) => b - a);

const isMissing = (error: unknown): boolean => (error as NodeJS.ErrnoException).code === 'ENOENT';

/**
 * Lines in numbered files of bounded size. Each daemon starts a new file with its first line, and never writes to an older one.
 * Lines are written at once but not synced: they survive a killed daemon, and a power cut may lose the last ones.
 */
export class HistoryFiles {
  private readonly limits: FileLimits;
  private current: { readonly number: number; readonly openedMs: number; bytes: number } | undefined;
  private firstOwn = Number.POSITIVE_INFINITY;
  private unwritten: string[] = [];
  private isFailing = false;
  private pruning = Promise.resolve();

  constructor(private readonly options: FileOptions) {
    this.limits = options.limits ?? LIMITS;
  }

  /** Never throws: a line that cannot be written is tried again with the next one. */
  append(line: string): void {
    if (this.unwritten.push(line) > UNWRITTEN_MAX) this.unwritten.shift();
    const lane = lanes.ofSystem();
    // A stalled disk would block this thread in the write.
    if (lane === undefined || lane.state === 'answering') this.flush();
    else void lane.probe().then(() => this.flush());
  }

  /** Makes a last attempt to write, and waits for deletions. */
  async drain(): Promise<void> {
    this.flush();
    await this.pruning;
  }

  /** The newest first, beginning with the lines that are not written yet. An unreadable file is logged and counts as empty. */
  async *newestFirst(): AsyncGenerator<HistoryFile> {
    const waiting = Buffer.from(this.unwritten.join('\n'));
    if (waiting.length > 0) yield { modifiedMs: clock.nowMs(), isOwn: true, read: async () => waiting };
    for (const { number, modifiedMs } of await this.list()) {
      const read = (): Promise<Buffer> => readFile(this.pathOf(number)).catch((error: unknown) => this.unreadable(error, Buffer.alloc(0)));
      yield { modifiedMs, isOwn: number >= this.firstOwn, read };
    }
  }

  private flush(): void {
    try {
      for (const line of [...this.unwritten]) {
        const file = this.fileWithRoom();
        file.bytes += this.write(file.number, [line]);
        this.unwritten.shift();
      }
      this.isFailing = false;
    } catch (error) {
      if (isMissing(error)) this.current = undefined;
      if (!this.isFailing) this.options.log.warn({ err: error }, 'could not write the operation history; retrying with the next operation');
      this.isFailing = true;
    }
  }

  /** Begins with a line end: the write before may have been cut off. */
  private write(number: number, lines: readonly string[]): number {
    const bytes = Buffer.from(lines.map((line) => `\n${line}`).join(''));
    appendFileSync(this.pathOf(number), bytes, { mode: 0o600 });
    return bytes.length;
  }

  private fileWithRoom(): NonNullable<HistoryFiles['current']> {
    const { current, options } = this;
    if (current !== undefined && current.bytes < this.limits.fileBytes && clock.nowMs() - current.openedMs < FILE_USED_MS) return current;
    if (!existsSync(options.directory)) mkdirSync(options.directory, { mode: 0o700 });
    const number = (numbersIn(readdirSync(options.directory))[0] ?? 0) + 1;
    this.firstOwn = Math.min(this.firstOwn, number);
    // Set before the first write: on a full disk, each attempt would otherwise leave an empty file.
    this.current = { number, openedMs: clock.nowMs(), bytes: 0 };
    this.pruning = this.pruning
      .then(() => this.prune())
      .catch((error: unknown) => options.log.warn({ err: error }, 'could not delete old files of the operation history'));
    this.write(number, options.carriedOver());
    return this.current;
  }

  private async prune(): Promise<void> {
    const { nowMs, keptMs } = this.options.retention();
    const older = (await this.list()).slice(1);
    let total = this.limits.fileBytes;
    for (const [index, { number, bytes, modifiedMs }] of older.entries()) {
      total += bytes;
      if (total > this.limits.totalBytes || index + 2 > this.limits.files || modifiedMs < nowMs - keptMs)
        await rm(this.pathOf(number), { force: true });
    }
  }

  private async list(): Promise<{ readonly number: number; readonly bytes: number; readonly modifiedMs: number }[]> {
    const names = await readdir(this.options.directory).catch((error: unknown) => this.unreadable(error, []));
    const files = numbersIn(names).map(async (number) => {
      const found = await stat(this.pathOf(number)).catch((error: unknown) => this.unreadable(error, undefined));
      return found?.isFile() === true ? [{ number, bytes: found.size, modifiedMs: Math.floor(found.mtimeMs) }] : [];
    });
    return (await Promise.all(files)).flat();
  }

  private unreadable<T>(error: unknown, instead: T): T {
    if (!isMissing(error)) this.options.log.warn({ err: error }, 'could not read a part of the operation history');
    return instead;
  }

  private pathOf(number: number): string {
    return join(this.options.directory, `${number}.log`);
  }
}
