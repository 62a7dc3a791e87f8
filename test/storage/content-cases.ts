import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { lstatSync, readFileSync } from 'node:fs';
import { mkdir, mkdtemp, rm, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { unpackBackupTree } from '@incus/drivers/image/backup/backup-unpack.js';
import { nestedSubvolumes, rootId } from '@incus/drivers/storage/btrfs/subvolumes.js';
import type { Fill, PoolSpec, VolumeSpec } from '@incus/drivers/storage/contract/specs.js';
import type { StorageDriver } from '@incus/drivers/storage/driver.js';
import { channelPair } from '../fixtures/channel-pair.js';
import { Bed, ignore, KINDS, never, refOf } from './bed.js';
import { streamWritingToDevice } from './btrfs-stream.js';
import type { Case } from './driver-suite.js';
import { ask } from './key-cases.js';

/** Every method of a driver that brings files into a pool, against everything that must not arrive. */

type Contract = Exclude<keyof StorageDriver, 'definition' | 'version' | 'stop' | 'buckets'>;
type Method = { [C in Contract]: `${C}.${keyof NonNullable<StorageDriver[C]> & string}` }[Contract];

type BringsNoFiles =
  | `volumes.${'prepareHandover' | 'inventory' | 'writeBack' | 'revive'}`
  | `pools.${string}`
  | `${Contract}.${'list' | 'rename' | 'delete' | 'finish' | 'undo' | 'has' | 'validate' | 'send' | 'update'}${string}`
  | `${Contract}.${'path' | 'activate' | 'deactivate'}`
  | `volumes.${'surrender' | 'empty' | 'exists' | 'setSize' | 'delegate' | 'openFiles' | 'usageBytes' | 'prepare' | 'checkForeignObjects'}`
  | `snapshots.${'directory' | 'areAtomic' | 'rewrite' | 'capture' | 'captureByCopy' | 'canCapture' | 'mark'}`
  | `transfers.${'types' | 'canStreamSnapshots'}`;

/** Only cluster members send these, and only volumes that have passed the check on arrival there. */
type BetweenMembers = `replicas.${string}`;

/** A VM's volume has no files of its user. `hole-cases.ts` tries the copy with a link. */
type ForVmsOnly = `volumes.${'copyWithBlankDisk' | 'borrow' | 'lend'}`;

interface Trip {
  readonly bed: Bed;
  /** The pool of the bed, with a policy for device nodes. */
  readonly pool: PoolSpec;
  /** Has a snapshot `s` with the same files. */
  readonly source: VolumeSpec;
  readonly target: VolumeSpec;
}

/** Brings the files of the source into the pool. @returns the directories that have them; none: the driver has no such way */
type Way = (trip: Trip) => Promise<readonly string[]>;

/** A new method of drivers does not compile until it is here, or in {@link BringsNoFiles}. */
const WAYS: Record<Exclude<Method, BringsNoFiles | ForVmsOnly | BetweenMembers>, Way> = {
  'volumes.create': async ({ bed, pool, source, target }) => {
    await bed.driver.volumes.create(pool, target, never, copyOf(bed, source));
    return [bed.pathOf(target)];
  },
  'snapshots.create': async ({ bed, pool, source }) => {
    await bed.driver.snapshots.create(pool, refOf(source, 'filled'), never, copyOf(bed, source));
    return [await bed.driver.snapshots.activate(pool, refOf(source, 'filled'))];
  },
  'images.createVolume': async ({ bed, pool, source, target }) => {
    if (source.type === 'custom') return [];
    const metadataPath = packed(bed, source);
    const fingerprint = createHash('sha256').update(readFileSync(metadataPath)).digest('hex');
    try {
      await bed.driver.images.createVolume(pool, target, { fingerprint, metadataPath, rootfsPath: undefined }, ignore, never);
    } finally {
      await bed.driver.settled(pool);
      await bed.driver.images.delete(pool, fingerprint);
    }
    return [bed.pathOf(target)];
  },
  'volumes.copy': async ({ bed, pool, source, target }) => {
    await bed.driver.volumes.copy(pool, target, { pool, from: refOf(source, 's') }, never);
    return [bed.pathOf(target)];
  },
  'snapshots.draft': async ({ bed, pool, source, target }) => {
    const draft = await bed.driver.snapshots.draft?.(pool, { pool, from: source }, never);
    if (draft === undefined) return [];
    await bed.driver.volumes.copy(pool, target, { pool, from: source }, never);
    await draft.release();
    return [bed.pathOf(target)];
  },
  'volumes.replace': async ({ bed, pool, source, target }) => {
    await bed.driver.volumes.create(pool, target, never);
    await bed.driver.volumes.replace(pool, target, { pool, from: source }, never);
    await bed.driver.volumes.finishRestore(pool, target);
    return [bed.pathOf(target)];
  },
  'snapshots.restore': async ({ bed, pool, source }) => {
    await bed.driver.snapshots.restore(pool, refOf(source, 's'), never);
    await bed.driver.volumes.finishRestore(pool, source);
    return [bed.pathOf(source)];
  },
  'volumes.admit': async ({ bed, pool, source }) => {
    await bed.driver.volumes.admit(pool, source);
    return [bed.pathOf(source)];
  },
  'transfers.replicate': async ({ bed, pool, source, target }) => {
    // Only ZFS does it between pools.
    if (bed.driver.transfers.replicate === undefined || bed.driver.definition.name !== 'zfs') return [];
    const other = await Bed.make(bed.kind, bed.place, 'origin');
    try {
      await other.driver.volumes.create(other.pool, source, never);
      ask('cp', '-aT', bed.pathOf(source), other.pathOf(source));
      const order = { snapshots: [], refresh: false, signal: never };
      assert.ok(await bed.driver.transfers.replicate(pool, target, { pool: other.pool, from: source }, order));
    } finally {
      await other.remove();
    }
    return [bed.pathOf(target)];
  },
  'transfers.receive': async (trip) => {
    const outcomes = await Promise.allSettled(trip.bed.driver.transfers.types(trip.pool).map((_type, index) => migrate(trip, index)));
    assert.equal(new Set(outcomes.map(({ status }) => status)).size, 1, 'every transfer method accepts it, or none');
    return outcomes.flatMap((outcome) => {
      if (outcome.status === 'rejected') throw outcome.reason;
      return outcome.value;
    });
  },
  'backups.receive': async ({ bed, pool, source, target }) => {
    if (bed.driver.backups === undefined) return [];
    const request = { snapshots: ['s'], folder: await mkdtemp(join(bed.place.folder, 'streams-')), signal: never };
    await bed.driver.backups.send(pool, source, { ...request, extraFiles: {} });
    await bed.driver.backups.receive(pool, target, request);
    return withSnapshot(bed, target);
  },
};

const copyOf =
  (bed: Bed, source: VolumeSpec): Fill =>
  async (directory) =>
    void ask('cp', '-aT', bed.pathOf(source), directory);

function packed(bed: Bed, source: VolumeSpec, prefix = '.'): string {
  const file = join(bed.place.folder, 'content.tar');
  ask('tar', '-cf', file, '-C', bed.pathOf(source), `--transform=flags=rh;s,^\\.,${prefix},`, '.');
  return file;
}

async function migrate({ bed, pool, source, target }: Trip, typeIndex: number): Promise<string[]> {
  const type = bed.driver.transfers.types(pool)[typeIndex] ?? assert.fail();
  const volume = { ...target, diskName: `${target.diskName}-${type.method}` };
  const [here, there] = channelPair();
  const stop = new AbortController();
  const order = { type, snapshots: ['s'], refresh: false, signal: stop.signal, onProgress: ignore };
  const sent = Promise.allSettled([bed.driver.transfers.send(pool, source, { ...order, channel: here, allowInconsistent: false })]);
  try {
    await bed.driver.transfers.receive(pool, volume, { ...order, channel: there, twice: false });
  } finally {
    stop.abort();
    // A sender that is refused may be waiting for its next stream to be read.
    there.input().destroy();
    await sent;
  }
  return withSnapshot(bed, volume);
}

/** ZFS snapshots keep what they were sent with. */
const withSnapshot = async (bed: Bed, volume: VolumeSpec): Promise<string[]> => [
  bed.pathOf(volume),
  ...(bed.kind.driver === 'zfs' ? [] : [await bed.driver.snapshots.activate(bed.pool, refOf(volume, 's'))]),
];

const CONTAINER: VolumeSpec = { type: 'container', diskName: 'c', config: {} };
const CUSTOM: VolumeSpec = { type: 'custom', diskName: 'default_v', config: {} };

/** Character 1:5 is /dev/zero, and block 7:1048575 a loop device that no host has. */
async function plantNodes(directory: string): Promise<void> {
  await mkdir(join(directory, 'rootfs/a'), { recursive: true });
  for (const [name, ...device] of [
    ['zero', 'c', '1', '5'],
    ['disk', 'b', '7', '1048575'],
    ['whiteout', 'c', '0', '0'],
  ] as const)
    ask('mknod', join(directory, 'rootfs/a', name), ...device);
}

const nodesIn = (directory: string): string[] =>
  ['zero', 'disk', 'whiteout'].filter((name) => lstatSync(join(directory, 'rootfs/a', name), { throwIfNoEntry: false }) !== undefined);

/** @returns the trip, and the paths of the nodes that are reported as removed */
async function prepare(
  bed: Bed,
  source: VolumeSpec,
  plant: (directory: string) => Promise<void>,
  areAllowed = false,
): Promise<Trip & { readonly reported: Set<string> }> {
  await bed.empty();
  await bed.driver.volumes.create(bed.pool, source, never);
  await plant(bed.pathOf(source));
  await bed.snapshot(source, 's');
  const reported = new Set<string>();
  const pool: PoolSpec = {
    ...bed.pool,
    deviceNodes: { areAllowed: () => areAllowed, removed: (_volume, { examples }) => examples.forEach((path) => reported.add(path)) },
  };
  return { bed, pool, source, target: { ...source, diskName: `${source.diskName}2` }, reported };
}

async function checksContent(bed: Bed, method: string, way: Way): Promise<void> {
  for (const volume of [CUSTOM, CONTAINER]) {
    if (volume === CONTAINER && bed.driver.definition.capabilities(bed.pool.config).onlyFileVolumes === true) return;
    const trip = await prepare(bed, volume, plantNodes);
    const directories = await way(trip);
    if (directories.length === 0 && volume === CONTAINER) return;
    for (const directory of directories) assert.deepEqual(nodesIn(directory), ['whiteout']);
    if (directories.length > 0 && method !== 'images.createVolume')
      assert.deepEqual([...trip.reported].sort(), ['rootfs/a/disk', 'rootfs/a/zero']);
  }
  const linked = await prepare(bed, CONTAINER, (directory) =>
    symlink(join(bed.place.folder, 'host.yaml'), join(directory, 'metadata.yaml')),
  );
  await assert.rejects(way(linked), /Unsafe .*"metadata.yaml"/);
}

async function keepsTrustedNodes(bed: Bed): Promise<void> {
  const fromBackup: Way = async ({ pool, source, target }) => {
    const file = packed(bed, source, 'backup/container');
    const fill: Fill = (directory, _disk, keepsNode) => unpackBackupTree(file, 'backup/container', directory, { keepsNode });
    await bed.driver.volumes.create(pool, target, never, fill);
    return [bed.pathOf(target)];
  };
  for (const [way, privileged, isKept] of [
    [WAYS['volumes.copy'], false, true],
    [WAYS['transfers.receive'], true, true],
    [WAYS['transfers.receive'], false, false],
    [fromBackup, true, true],
    [fromBackup, false, false],
  ] as const) {
    const trip = await prepare(bed, CONTAINER, plantNodes, true);
    for (const directory of await way({ ...trip, target: { ...trip.target, privileged } }))
      assert.deepEqual(nodesIn(directory), isKept ? ['zero', 'disk', 'whiteout'] : ['whiteout']);
    assert.equal(trip.reported.size, isKept ? 0 : 2);
  }
}

const kinds = Object.keys(KINDS);

export const CONTENT_CASES: readonly Case[] = [
  ...Object.entries(WAYS).map(([method, way]) => ({
    name: `content: ${method} removes device nodes and refuses links`,
    kinds,
    run: (bed: Bed) => checksContent(bed, method, way),
  })),
  { name: 'content: trusted projects keep device nodes in copies and privileged containers', kinds, run: keepsTrustedNodes },
  {
    name: 'content: a volume that was never checked is refused before its start',
    kinds,
    run: async (bed) => {
      await prepare(bed, CONTAINER, (directory) => writeFile(join(directory, 'config'), ''));
      await assert.rejects(bed.driver.volumes.prepare(bed.pool, CONTAINER, 0), /"config" would be loaded by LXC/);
    },
  },
  {
    name: 'content: a btrfs stream cannot write through a device node',
    kinds: ['btrfs'],
    run: (bed) =>
      bed.withDisks(1, async ([device = '']) => {
        assert.ok(bed.driver.backups !== undefined);
        const folder = await mkdtemp(join(bed.place.folder, 'streams-'));
        await writeFile(join(folder, 'volume.bin'), streamWritingToDevice(lstatSync(device).rdev, 'written'));
        await assert.rejects(bed.driver.backups.receive(bed.pool, CUSTOM, { snapshots: [], folder, signal: never }), /Permission denied/);
        assert.doesNotMatch(ask('head', '-c', '7', device), /written/);
        await rm(folder, { recursive: true });
      }),
  },
  {
    name: 'content: the name of a nested subvolume cannot point at another volume',
    kinds: ['btrfs'],
    run: async (bed) => {
      const [own, other] = [await bed.custom('default_own'), await bed.custom('default_other')];
      const forged = `x\nID 99999 gen 1 parent ${await rootId(bed.pathOf(own))} top level 5 path link`;
      await mkdir(bed.pathOf(own, forged));
      ask('btrfs', 'subvolume', 'create', bed.pathOf(own, `${forged}/${other.diskName}`));
      await symlink('..', bed.pathOf(own, 'link'));
      assert.ok(!(await nestedSubvolumes(bed.pathOf(own))).some(({ path }) => path.startsWith('link/')));
      await bed.removeVolume(own);
      assert.ok(await bed.driver.volumes.exists(bed.pool, other));
    },
  },
];
