import crypto from 'node:crypto';
import { EventEmitter } from 'node:events';
import fs from 'node:fs';
import { createRequire, syncBuiltinESMExports } from 'node:module';
import { runInThisContext } from 'node:vm';
import threads from 'node:worker_threads';
import Database from 'better-sqlite3';
import type { Seeded } from '../seeded.js';
import { failure, type MachineDisk } from './machine-disk.js';
import type { Process } from './process.js';
import { fileOf, SimulatedFile } from './simulated-file.js';
import type { SimulatedTime } from './simulated-time.js';

const real = { ...fs };
const realRequire = createRequire(import.meta.url);
const BLOCK = 4096;
/** A day like any other. */
const BEGINNING_MS = Date.UTC(2026, 0, 1);

export interface Surroundings {
  readonly time: SimulatedTime;
  readonly random: Seeded;
  readonly diskOf: (process: Process) => MachineDisk | undefined;
}

let around: Surroundings | undefined;
let isReplaced = false;

/** Those of the run that goes on. */
function here(): Surroundings {
  if (around === undefined) throw new Error('nothing goes on that anybody simulates');
  return around;
}

/**
 * Puts simulated time, chance, files and threads in the place of Node's, for all that is loaded: the production code has no seam for
 * them and needs none. Files only for processes of machines, and only those on their disks; SQLite writes its own as ever.
 */
export function replaceNode(surroundings: Surroundings): void {
  around = surroundings;
  if (isReplaced) return;
  isReplaced = true;
  replaceTime();
  replaceChance();
  replaceFiles();
  replaceThreads();
  noteDatabases();
  // What modules import by name follows.
  syncBuiltinESMExports();
}

function replaceTime(): void {
  const after = (work: (...given: unknown[]) => void, ms = 0, ...given: unknown[]) => here().time.after(ms, () => work(...given));
  const cancel = (timer: { isCancelled?: boolean } | undefined): void => {
    if (timer !== undefined) timer.isCancelled = true;
  };
  Object.assign(globalThis, {
    setTimeout: after,
    setImmediate: (work: (...given: unknown[]) => void, ...given: unknown[]) => after(work, 0, ...given),
    setInterval: (work: () => void, ms: number) => {
      const { time } = here();
      const timer = time.after(ms, again);
      function again(): void {
        work();
        time.after(ms, () => {
          if (!timer.isCancelled) again();
        });
      }
      return timer;
    },
    clearTimeout: cancel,
    clearInterval: cancel,
    clearImmediate: cancel,
  });
  Date.now = () => Math.floor(BEGINNING_MS + here().time.nowMs);
  const now = (): number => here().time.nowMs / (here().time.process?.clockRate ?? 1);
  Object.defineProperty(globalThis, 'performance', { configurable: true, writable: true, value: { now } });
}

function replaceChance(): void {
  Math.random = () => here().random.next();
  const randomBytes = (count: number): Buffer => Buffer.from(Array.from({ length: count }, () => here().random.below(256)));
  Object.assign(crypto, {
    randomBytes,
    randomInt: (from: number, to?: number) => (to === undefined ? here().random.below(from) : from + here().random.below(to - from)),
    randomUUID: () =>
      randomBytes(16)
        .toString('hex')
        .replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-'),
  });
}

type Path = string;

function replaceFiles(): void {
  const { promises } = fs;
  /** Undefined: not on the disk of a machine. */
  const found = (path: unknown): { readonly process: Process; readonly disk: MachineDisk } | undefined => {
    const { process } = here().time;
    const disk = process === undefined ? undefined : here().diskOf(process);
    return process !== undefined && disk !== undefined && typeof path === 'string' && disk.has(path) ? { process, disk } : undefined;
  };
  const on =
    <Given extends unknown[], Result>(
      original: (path: Path, ...given: Given) => Promise<Result>,
      simulated: (disk: MachineDisk, path: Path, given: Given, process: Process) => unknown,
    ) =>
    (path: Path, ...given: Given): Promise<unknown> => {
      const place = found(path);
      if (place === undefined) return original(path, ...given);
      return place.disk.call(() => simulated(place.disk, path, given, place.process));
    };
  const { open, rename, rm, stat, readdir, readFile, mkdir, statfs, copyFile } = promises;
  Object.assign(promises, {
    open: on(open, (disk, path, [flags = 'r'], process) => SimulatedFile.open(disk, process, here().random, path, flags)),
    rename: on(rename as (path: Path, to: Path) => Promise<void>, (disk, path, [to]) => disk.rename(path, to)),
    rm: on(rm, (disk, path, [options]) => {
      if (real.existsSync(path)) disk.remove(path);
      else if (options?.force !== true) throw failure('ENOENT', `no such file or directory, rm '${path}'`);
    }),
    stat: on(stat as (path: Path) => Promise<fs.Stats>, (_, path) => real.statSync(path)),
    readdir: on(readdir as (path: Path) => Promise<string[]>, (_, path) => real.readdirSync(path)),
    readFile: on(readFile as (path: Path, options?: BufferEncoding) => Promise<string | Buffer>, (_, path, [options]) =>
      real.readFileSync(path, { encoding: options }),
    ),
    mkdir: on(mkdir as (path: Path, options?: fs.MakeDirectoryOptions) => Promise<string | undefined>, (disk, path, [options]) => {
      const first = real.mkdirSync(path, options);
      if (first !== undefined) disk.made(path);
    }),
    statfs: on(statfs as (path: Path) => Promise<fs.StatsFs>, (disk) => ({
      bavail: Math.floor(Math.min(disk.room, Number.MAX_SAFE_INTEGER) / BLOCK),
      bsize: BLOCK,
    })),
    copyFile: on(copyFile as (path: Path, to: Path) => Promise<void>, (disk, path, [to]) => {
      if (!real.existsSync(to)) disk.made(to);
      real.copyFileSync(path, to);
    }),
  });
  Object.assign(fs, {
    openSync: (...given: Parameters<typeof fs.openSync>) => {
      const fd = real.openSync(...given);
      if (found(given[0]) !== undefined) here().time.process?.files.add(fd);
      return fd;
    },
    closeSync: (fd: number) => {
      here().time.process?.files.delete(fd);
      real.closeSync(fd);
    },
    writeSync: (...given: [fd: number, bytes: Uint8Array, offset: number, length: number, position: number]) => {
      const [fd, bytes, offset, length, position] = given;
      return fileOf(fd)?.writeNow(bytes.subarray(offset, offset + length), position) ?? real.writeSync(...given);
    },
  });
}

/** The only thread that is begun here copies a database; what it is told to run runs at once, a moment later. */
function replaceThreads(): void {
  class SimulatedWorker extends EventEmitter {
    constructor(code: string, { workerData }: { readonly workerData: unknown }) {
      super();
      const load = (name: string): unknown => (name === 'node:worker_threads' ? { workerData } : realRequire(name));
      here().time.after(10, () => {
        try {
          const run = runInThisContext(`(require) => {${code}}`) as (require: typeof load) => void;
          run(load);
          this.emit('exit', 0);
        } catch (error) {
          this.emit('error', error);
        }
      });
    }
  }
  Object.assign(threads, { Worker: SimulatedWorker });
}

/** The kernel closes files; SQLite has to be asked to. */
function noteDatabases(): void {
  for (const name of ['prepare', 'pragma', 'exec'] as const) {
    const original = Database.prototype[name] as (this: Database.Database, ...given: unknown[]) => unknown;
    Object.assign(Database.prototype, {
      [name](this: Database.Database, ...given: unknown[]) {
        here().time.process?.databases.add(this);
        return original.apply(this, given);
      },
    });
  }
}
