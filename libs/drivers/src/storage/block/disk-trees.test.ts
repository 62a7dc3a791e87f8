import { cpSync, existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { type DiskTrees, emptyPlaces, TreesWithDisks } from './disk-trees.js';
import type { CopySource, PoolSpec, SnapshotRef, VolumeRef } from '../contract/specs.js';
import { DIR } from '../dir/dir.driver.js';
import { makePlace } from './mounted-places.js';
import type { MountedTrees, TreeBackEnd, TreeLimits } from '../trees/back-end.js';
import { TreeDriver } from '../tree-driver/tree.driver.js';
import {
  CONTENT_FOLDERS,
  disksOf,
  FOLDERS,
  FORMER,
  makeFolders,
  snapshotPath,
  snapshotsPath,
  sourcePath,
  STAGING,
  volumePath,
} from '../layout/volume-layout.js';

/** Where a daemon dies: it does nothing any more when it wants to change a tree for the last time. */
class Life {
  changes = 0;
  private die: () => void = () => undefined;
  readonly ended = new Promise<true>((resolve) => (this.die = () => resolve(true)));

  constructor(private readonly changesMax = Number.POSITIVE_INFINITY) {}

  async change(): Promise<void> {
    if (++this.changes < this.changesMax) return;
    this.die();
    await new Promise(() => undefined);
  }
}

/** The daemon lives on, while `count` changes fail. */
class Outage extends Life {
  constructor(
    private readonly first: number,
    public count: number,
  ) {
    super();
  }

  override async change(): Promise<void> {
    if (++this.changes >= this.first && this.count-- > 0) throw new Error('The command failed');
  }
}

/** Directories, each changed in one step. */
class FolderTrees implements DiskTrees {
  readonly fixedKeys = [];
  readonly clonesAtOnce = true;

  constructor(private readonly life: Life) {}

  async make(path: string): Promise<void> {
    await this.life.change();
    mkdirSync(path);
  }

  makeApart(path: string): Promise<void> {
    return this.make(path);
  }

  copy(source: CopySource, path: string): Promise<void> {
    return this.clone(sourcePath(source), path);
  }

  async clone(from: string, path: string): Promise<void> {
    await this.life.change();
    cpSync(from, path, { recursive: true });
  }

  cloneImage(image: string, path: string): Promise<void> {
    return this.clone(image, path);
  }

  async freeze(source: CopySource, path: string): Promise<boolean> {
    if ('snapshot' in source.from) return false;
    await makePlace(join(path, '..'));
    await this.copy(source, path);
    return true;
  }

  async seal(): Promise<void> {}
  async rewrite(): Promise<void> {}
  async reach(): Promise<void> {}

  async move(from: string, to: string): Promise<void> {
    // As on LVM.
    if (/-snapshots\/[^/]+$/.test(from)) {
      await makePlace(to);
      for (const name of readdirSync(from)) await this.move(join(from, name), join(to, name));
      return rmSync(from, { recursive: true });
    }
    await this.life.change();
    await makePlace(join(to, '..'));
    renameSync(from, to);
  }

  async discard(path: string): Promise<void> {
    if (!existsSync(path)) return;
    await this.life.change();
    rmSync(path, { recursive: true });
  }

  resize(path: string): Promise<void> {
    return this.make(path);
  }

  usedBytes(): Promise<undefined> {
    return Promise.resolve(undefined);
  }
}

const NO_LIMITS: TreeLimits = {
  limit: () => Promise.resolve(),
  limitOf: () => Promise.resolve(undefined),
  exclusiveBytes: () => Promise.resolve(undefined),
};

/** Finds what there is as pools of logical volumes do. */
async function mount(pool: PoolSpec, life: Life): Promise<MountedTrees> {
  const disks = disksOf(pool);
  await makeFolders(pool);
  for (const folder of [...Object.keys(CONTENT_FOLDERS), FOLDERS.image, FORMER, STAGING]) await makePlace(join(disks.path, folder));
  for (const place of [pool, disks])
    for (const name of readdirSync(join(place.path, STAGING))) rmSync(join(place.path, STAGING, name), { recursive: true });
  // A directory of a custom volume only says that there is a disk.
  const folders = Object.keys(CONTENT_FOLDERS);
  const below = (path: string): string[] => readdirSync(path).map((name) => join(path, name));
  const placesIn = ({ path }: PoolSpec): string[] =>
    [...folders, FORMER].flatMap((folder) =>
      below(join(path, folder)).flatMap((one) => (folder.endsWith('-snapshots') ? below(one) : [one])),
    );
  const empty = emptyPlaces(pool, placesIn(disks));
  for (const path of placesIn(pool))
    if (/^(custom|\.former\/custom)/.test(relative(pool.path, path)) && !empty.has(path)) rmSync(path, { recursive: true });
  for (const path of empty.keys()) await makePlace(path);
  for (const folder of folders.filter((name) => name.endsWith('-snapshots')))
    for (const path of below(join(pool.path, folder))) if (readdirSync(path).length === 0) rmSync(path, { recursive: true });
  const trees = new TreesWithDisks(pool, new FolderTrees(life), new FolderTrees(life), NO_LIMITS, (_what, error) => {
    throw error;
  });
  return (await trees.finishSteps()) ? mount(pool, life) : { trees, limits: trees };
}

/** The native helper, which looks for device nodes, is not built for unit tests. */
const deviceNodes = { areAllowed: () => true, removed: () => undefined };
let pool: PoolSpec;
beforeEach(() => {
  pool = { name: 'p', driver: 'folders', config: {}, path: join(mkdtempSync(join(tmpdir(), 'incus-ts-disks-')), 'p'), deviceNodes };
});
afterEach(() => rmSync(join(pool.path, '..'), { recursive: true }));

const driverOf = (life: Life): TreeDriver => {
  const backEnd: Pick<TreeBackEnd, 'version' | 'mount'> = { version: '1', mount: () => mount(pool, life) };
  return new TreeDriver(DIR, backEnd as TreeBackEnd, {
    sidecar: '',
    onProblem: (what, error) => {
      if (!(life instanceof Outage)) throw new Error(what, { cause: error });
    },
  });
};

const KINDS: readonly VolumeRef[] = [
  { type: 'virtual-machine', diskName: 'v' },
  { type: 'custom', diskName: 'default_v' },
];
const snapshotOf = (volume: VolumeRef, snapshot: string): SnapshotRef => ({ ...volume, snapshot });

/** The files of a volume, where it has any, and its disk always belong together. */
const partsOf = (path: string, { type }: VolumeRef): string[] => [
  join(disksOf(pool).path, relative(pool.path, path)),
  ...(type === 'custom' ? [] : [path]),
];
async function write(path: string, volume: VolumeRef, text: string): Promise<void> {
  for (const part of partsOf(path, volume)) {
    await makePlace(part);
    writeFileSync(join(part, 'text'), text);
  }
  await makePlace(path);
}
function read(path: string, volume: VolumeRef): string | undefined {
  if (!existsSync(path)) return undefined;
  const [text = '', ...others] = partsOf(path, volume).map((part) => readFileSync(join(part, 'text'), 'utf8'));
  expect(others.filter((other) => other !== text)).toEqual([]);
  return text;
}

interface Step {
  readonly run: (driver: TreeDriver, volume: VolumeRef, other: VolumeRef) => Promise<void>;
  /** What the next start of the daemon does. */
  readonly recover?: Step['run'];
  /** What may be there afterwards: the volume, its snapshots `s` and `t`, the other volume. */
  readonly outcomes: readonly (readonly (string | undefined)[])[];
}
const BEFORE = ['new', 'old', undefined, undefined];
const STEPS: Readonly<Record<string, Step>> = {
  snapshot: {
    run: (driver, volume) => driver.snapshots.create(pool, snapshotOf(volume, 't'), new AbortController().signal),
    outcomes: [BEFORE, ['new', 'old', 'new', undefined]],
  },
  'copy of a snapshot': {
    run: (driver, volume) =>
      driver.snapshots.create(pool, snapshotOf(volume, 't'), new AbortController().signal, { pool, from: snapshotOf(volume, 's') }),
    outcomes: [BEFORE, ['new', 'old', 'old', undefined]],
  },
  'other name of a snapshot': {
    run: (driver, volume) => driver.snapshots.rename(pool, snapshotOf(volume, 's'), 't'),
    outcomes: [BEFORE, ['new', undefined, 'old', undefined]],
  },
  restore: {
    run: async (driver, volume) => {
      await driver.snapshots.restore(pool, snapshotOf(volume, 's'), new AbortController().signal);
      await driver.volumes.finishRestore(pool, volume);
    },
    recover: (driver, volume) => driver.volumes.undoRestore(pool, volume),
    outcomes: [BEFORE, ['old', 'old', undefined, undefined]],
  },
  'other name': {
    run: (driver, volume, other) => driver.volumes.rename(pool, volume, other),
    recover: (driver, volume, other) => driver.volumes.finishRename(pool, other, volume),
    outcomes: [BEFORE],
  },
  deletion: {
    run: async (driver, volume) => {
      await driver.snapshots.delete(pool, snapshotOf(volume, 's'));
      await driver.volumes.delete(pool, volume);
    },
    recover: async (driver, volume) => {
      await driver.snapshots.delete(pool, snapshotOf(volume, 's'));
      await driver.volumes.delete(pool, volume);
    },
    outcomes: [[undefined, undefined, undefined, undefined]],
  },
};

async function prepare(volume: VolumeRef, ...snapshots: readonly string[]): Promise<void> {
  rmSync(pool.path, { recursive: true, force: true });
  await driverOf(new Life()).pools.mount(pool);
  await write(volumePath(pool, volume), volume, 'new');
  for (const name of snapshots) await write(snapshotPath(pool, snapshotOf(volume, name)), volume, 'old');
}

test.each(KINDS.flatMap((volume) => Object.entries(STEPS).map(([name, step]) => ({ type: volume.type, name, volume, step }))))(
  'a disk and its files stay together wherever the daemon is killed: $name, $type',
  async ({ volume, step }) => {
    const other = { ...volume, diskName: 'other' };
    for (let at = 1, isKilled = true; isKilled; at++) {
      await prepare(volume, 's');
      const life = new Life(at);
      isKilled = await Promise.race([life.ended, step.run(driverOf(life), volume, other).then(() => false)]);
      const next = driverOf(new Life());
      await next.pools.mount(pool);
      if (isKilled || step.outcomes.length === 1) await step.recover?.(next, volume, other);
      const found = [
        volumePath(pool, volume),
        ...['s', 't'].map((name) => snapshotPath(pool, snapshotOf(volume, name))),
        volumePath(pool, other),
      ];
      expect({ at, outcomes: step.outcomes }).toEqual({ at, outcomes: expect.arrayContaining([found.map((path) => read(path, volume))]) });
      // Nothing is left of what was done in part.
      const places = disksOf(pool).path;
      for (const folder of [STAGING, FORMER]) expect(readdirSync(join(places, folder))).toEqual([]);
      expect(existsSync(snapshotsPath(disksOf(pool), other))).toBe(false);
    }
  },
);

const UNDONE: Readonly<Record<string, readonly [run: Step['run'], undo: Step['run']]>> = {
  restore: [
    (driver, volume) => driver.snapshots.restore(pool, snapshotOf(volume, 's'), new AbortController().signal),
    (driver, volume) => driver.volumes.undoRestore(pool, volume),
  ],
  rename: [
    (driver, volume, other) => driver.volumes.rename(pool, volume, other),
    (driver, volume, other) => driver.volumes.finishRename(pool, other, volume),
  ],
};
const TROUBLES: Readonly<Record<string, (at: number) => Life>> = {
  'a kill': (at) => new Life(at),
  'one failure': (at) => new Outage(at, 1),
  'two failures': (at) => new Outage(at, 2),
  'an outage': (at) => new Outage(at, Infinity),
};

describe.each(KINDS)('$type with two snapshots', (volume) => {
  describe.each(Object.entries(UNDONE))('a %s and its undo', (_name, [run, undo]) => {
    test.each(Object.entries(TROUBLES))('lose nothing by %s at any step', async (_trouble, troubleAt) => {
      const other = { ...volume, diskName: 'other' };
      for (let at = 1, isHit = true; isHit; at++) {
        await prepare(volume, 's', 't');
        const life = troubleAt(at);
        const first = driverOf(life);
        const work = run(first, volume, other).then(() => undo(first, volume, other));
        await Promise.race([life.ended, Promise.allSettled([work])]);
        isHit = life.changes >= at;
        if (life instanceof Outage) life.count = 0;
        const next = life instanceof Outage ? first : driverOf(new Life());
        if (next !== first) await next.pools.mount(pool);
        await undo(next, volume, other);
        await next.volumes.activate(pool, volume);
        const found = [volumePath(pool, volume), ...['s', 't'].map((name) => snapshotPath(pool, snapshotOf(volume, name)))];
        expect([at, ...found.map((path) => read(path, volume))]).toEqual([at, 'new', 'old', 'old']);
      }
    });
  });
});
