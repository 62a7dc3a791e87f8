import {
  closeSync,
  existsSync,
  fsyncSync,
  lstatSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  renameSync,
  rmdirSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { Fault, faultFrom } from '@incus/base/fault.js';
import type { Place } from '@incus/db/takeover/content.js';
import type { DaemonPlace } from '../host/daemon-place.js';
import type { RunningInstance } from '@incus/db/takeover/running-instances.js';
import type { ShiftedTree } from '../host/shifted-owners.js';
import {
  TAKEOVER_DIRECTORY,
  takeoverDirectory,
  takeoverJournalPath,
  type TakeoverStage,
} from '@incus/incusd-app/core/config/foreign-state.js';

/** A change to files. Undoing it is safe if it never happened, and safe to repeat. */
export type FileStep =
  | { readonly kind: 'rename'; readonly from: string; readonly to: string }
  /** A link to a stand-in that replaces a directory. */
  | { readonly kind: 'create'; readonly path: string }
  /** Our state directory was filled after this step. Undoing it empties the directory. */
  | { readonly kind: 'fill' };

export interface TakeoverRecord {
  readonly stage: TakeoverStage;
  readonly startedAt: string;
  /** In words, such as `LXD 5.0.2`. */
  readonly source: string;
  /** Its state directory. */
  readonly sourceDir: string;
  /** Undefined if the source was stopped. */
  readonly sourceDaemon?: DaemonPlace | undefined;
  /** Our daemon, if it ran before the takeover. */
  readonly ownDaemon?: DaemonPlace | undefined;
  readonly steps: readonly FileStep[];
  /** Trees whose files get new owners. Recorded before the first file changes. */
  readonly shifted: readonly ShiftedTree[];
  /** All files have their new owners. */
  readonly isShifted: boolean;
  /** For `--back`: the trees that the source does not shift have their old owners again. */
  readonly isShiftedBack?: boolean;
  /** Messages about files whose owners could not be restored. */
  readonly wrongOwners?: readonly string[];
  /** On the way back: the source can use its pools again. */
  readonly arePoolsReleased?: boolean;
  /** Instances that ran. */
  readonly ran: readonly RunningInstance[];
  readonly isClustered: boolean;
  /** This server's id in the database, once its pools are open. */
  readonly nodeId?: number;
  /** Names of all objects at the takeover, to detect those created since. */
  readonly content: readonly string[];
  /** Their pools and members, to detect moves since. */
  readonly places?: readonly Place[];
}

/** Their entries move one by one, because pools created after the takeover must not move back. */
export const POOL_DIRECTORIES = ['storage-pools', 'disks'];
const LEFT_BEHIND = 'left-behind-';

/**
 * Records each step of a takeover on disk before it happens, so that `--back` works after a crash at any point. The file is replaced
 * atomically.
 */
export class TakeoverJournal {
  private constructor(
    private readonly dir: string,
    private state: TakeoverRecord,
  ) {}

  static find(dir: string): TakeoverJournal | undefined {
    const path = takeoverJournalPath(dir);
    return existsSync(path) ? new TakeoverJournal(dir, JSON.parse(readFileSync(path, 'utf8')) as TakeoverRecord) : undefined;
  }

  static begin(dir: string, state: Omit<TakeoverRecord, 'stage' | 'steps' | 'shifted' | 'isShifted'>): TakeoverJournal {
    const journal = new TakeoverJournal(dir, { ...state, stage: 'preparing', steps: [], shifted: [], isShifted: false });
    journal.save();
    return journal;
  }

  get current(): TakeoverRecord {
    return this.state;
  }

  change(changes: Partial<TakeoverRecord>): void {
    this.state = { ...this.state, ...changes };
    this.save();
  }

  /** Records the rename, then does it. Does nothing if `from` does not exist. */
  rename(from: string, to: string): void {
    if (!isPresent(from)) return;
    this.add({ kind: 'rename', from, to });
    mkdirSync(dirname(to), { recursive: true });
    renameSync(from, to);
  }

  /**
   * Moves a directory aside, and replaces it by a link to a stand-in with one file. Both are recorded in one step, because a server that
   * finds neither creates an empty database.
   */
  exchange(folder: string, aside: string, file: string, content: string): void {
    if (!existsSync(folder)) return;
    this.change({ steps: [...this.state.steps, { kind: 'rename', from: folder, to: aside }, { kind: 'create', path: folder }] });
    mkdirSync(standIn(folder), { recursive: true, mode: 0o700 });
    writeFileSync(join(standIn(folder), file), content, { flush: true });
    renameSync(folder, aside);
    symlinkSync(standIn(folder), folder);
  }

  /** Our state directory is empty, and is filled from now on. */
  fill(): void {
    this.add({ kind: 'fill' });
  }

  /** Undoes all steps, newest first. Each leaves the journal once it is undone, so an interruption is safe. */
  undo(): void {
    for (let steps = this.state.steps; steps.length > 0; steps = this.state.steps) {
      const [last] = steps.slice(-1);
      if (last?.kind === 'create') removeStandIn(last.path);
      else if (last?.kind === 'fill') this.empty();
      else if (last !== undefined && isPresent(last.to)) putBack(last.to, last.from);
      this.change({ steps: steps.slice(0, -1) });
    }
  }

  /** Moves newer files aside, where they stay until {@link end}. */
  private empty(): void {
    const after = join(takeoverDirectory(this.dir), 'after');
    mkdirSync(after, { recursive: true });
    for (const name of namesIn(this.dir)) {
      rmSync(join(after, name), { recursive: true, force: true });
      renameSync(join(this.dir, name), join(after, name));
    }
  }

  /** After {@link undo}: keeps the pools created since the takeover. @returns Their directory, if there are any. */
  keepNewPools(): string | undefined {
    const after = join(takeoverDirectory(this.dir), 'after');
    if (!POOL_DIRECTORIES.some((name) => existsSync(join(after, name)) && readdirSync(join(after, name)).length > 0)) return undefined;
    const kept = join(this.dir, `${LEFT_BEHIND}${this.state.startedAt}`);
    renameSync(after, kept);
    return kept;
  }

  /** Deletes the journal and the files kept for `--back`. */
  end(): void {
    rmSync(takeoverJournalPath(this.dir), { force: true });
    rmSync(takeoverDirectory(this.dir), { recursive: true, force: true });
  }

  private add(step: FileStep): void {
    this.change({ steps: [...this.state.steps, step] });
  }

  private save(): void {
    const path = takeoverJournalPath(this.dir);
    mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
    try {
      writeFileSync(`${path}.new`, `${JSON.stringify(this.state, undefined, 2)}\n`, { mode: 0o600, flush: true });
    } catch (error) {
      throw faultFrom(`Could not write ${path}. Make room there, and run "lxd-to-incus --back"`, error);
    }
    renameSync(`${path}.new`, path);
    sync(dirname(path));
  }
}

/** Everything in our state directory that belongs to a server. */
export const namesIn = (dir: string): string[] =>
  readdirSync(dir).filter((name) => name !== TAKEOVER_DIRECTORY && name !== 'lost+found' && !name.startsWith(LEFT_BEHIND));

/** True for a dangling link, too. */
const isPresent = (path: string): boolean => lstatSync(path, { throwIfNoEntry: false }) !== undefined;

function putBack(from: string, to: string): void {
  if (existsSync(to) && !removeEmpty(to))
    throw new Fault('conflict', `Cannot move "${from}" back: "${to}" exists. Move it away, then run the command again`);
  mkdirSync(dirname(to), { recursive: true });
  renameSync(from, to);
}

const standIn = (folder: string): string => `${folder}.stand-in`;

function removeStandIn(path: string): void {
  const found = lstatSync(path, { throwIfNoEntry: false });
  // Earlier versions put a file there.
  if (found?.isFile() === true || (found?.isSymbolicLink() === true && readlinkSync(path) === standIn(path))) rmSync(path);
  rmSync(standIn(path), { recursive: true, force: true });
}

/** Removes a tree without files, which the source creates even if it fails to start. @returns Whether it is gone. */
function removeEmpty(path: string): boolean {
  if (!lstatSync(path).isDirectory()) return false;
  if (!readdirSync(path).every((name) => removeEmpty(join(path, name)))) return false;
  rmdirSync(path);
  return true;
}

function sync(path: string): void {
  const file = openSync(path, 'r');
  try {
    fsyncSync(file);
  } finally {
    closeSync(file);
  }
}
