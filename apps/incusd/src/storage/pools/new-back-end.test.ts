import { existsSync } from 'node:fs';
import { cp, mkdir, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { isBool, optional } from '@incus/api/values/value-checks.js';
import { fileDisk } from '@incus/drivers/disk/disk-file.js';
import { ok } from '@incus/drivers/host/checks/host-check.js';
import type { StorageDriverDefinition } from '@incus/drivers/storage/driver.js';
import { isDirectory, makeFolders, sourcePath } from '@incus/drivers/storage/layout/volume-layout.js';
import { isSharedPool, loadStorageDrivers, STORAGE_DRIVERS } from '@incus/drivers/storage/registry.js';
import { TreeDriver } from '@incus/drivers/storage/tree-driver/tree.driver.js';
import type { TreeBackEnd } from '@incus/drivers/storage/trees/back-end.js';
import type { Trees } from '@incus/drivers/storage/trees/trees.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { clock } from '../../core/clock.js';
import { configurationMetadata } from '../../daemon/metadata/config-metadata.js';
import { storageProbes } from '../../server/doctor/storage-probes.js';
import { InstanceVolumesService } from '../instance-volumes/instance-volumes.service.js';
import { type StorageDrivers, StorageDriversOf } from './storage-drivers.js';
import { admin, safe } from '@incus/api/values/key-rules.js';

/** Follows `docs/internals/checklists/storage-backend.md` with a small back end, which takes a lock for each active volume. */

const locks = new Set<string>();
const remove = (path: string): Promise<void> => rm(path, { recursive: true, force: true });
const make = (path: string): Promise<void> => mkdir(path, { mode: 0o700 });
const clone = (from: string, path: string): Promise<void> => cp(from, path, { recursive: true });

const trees: Trees = {
  clonesAtOnce: false,
  disk: async (path) => fileDisk(path),
  make,
  makeApart: make,
  copy: (source, path) => clone(sourcePath(source), path),
  clone,
  cloneImage: clone,
  freeze: () => Promise.resolve(false),
  seal: () => Promise.resolve(),
  rewrite: (path, work) => work(path),
  move: (from, to) => rename(from, to),
  reach: () => Promise.resolve(),
  activate: async (path) => void locks.add(basename(path)),
  deactivate: async (path) => void locks.delete(basename(path)),
  discard: remove,
};

const backEnd: TreeBackEnd = {
  version: '0.1',
  fill: (pool) => ({ source: pool.path }),
  create: (pool) => Promise.resolve(pool.config),
  mount: async (pool) => {
    await makeFolders(pool);
    return { trees };
  },
  unmount: () => Promise.resolve(),
  resources: () => Promise.resolve({ space: { used: 1, total: 2 }, inodes: { used: 0, total: 0 } }),
  isMade: (pool) => isDirectory(pool.path),
  removeFolder: remove,
  remove: (pool) => remove(pool.path),
};

const TINY: StorageDriverDefinition = {
  name: 'tiny',
  remote: true,
  guide: { label: 'Tiny', summary: 'For tests.', rank: 90, sources: [], deletion: 'Nothing stays.' },
  poolKeys: { rules: { 'tiny.everywhere': admin(optional(isBool)) }, texts: { 'tiny.everywhere': ['All members see the pool.'] } },
  volumeKeys: { rules: { 'tiny.fast': safe(optional(isBool)) }, texts: { 'tiny.fast': ['Puts the volume on fast disks.'] } },
  capabilities: (config) => ({ shared: config['tiny.everywhere'] === 'true', cachesImages: true, listsImages: false }),
  sharedKey: 'tiny.everywhere',
  probes: ({ isUsed }) => ({ tiny: () => ok(isUsed ? 'in use' : 'unused') }),
  load: (options) => Promise.resolve(new TreeDriver(TINY, backEnd, options)),
};

const POOLS = '/1.0/storage-pools';
const registered = new Map(STORAGE_DRIVERS);
let slice: DaemonSlice;

beforeAll(async () => {
  // The other drivers would run their tools on this host.
  STORAGE_DRIVERS.clear();
  STORAGE_DRIVERS.set(TINY.name, TINY);
  slice = await DaemonSlice.start();
  const onProblem = (what: string, cause: unknown): never => {
    throw new Error(what, { cause });
  };
  for (const driver of await loadStorageDrivers({ clock, copier: undefined, sidecar: '', onProblem }))
    slice.get<StorageDrivers>(StorageDriversOf.token as never).add(driver);
  await slice.ok('POST', POOLS, { name: 'shared', driver: 'tiny', config: { 'tiny.everywhere': 'true' } });
});
afterAll(async () => {
  STORAGE_DRIVERS.clear();
  for (const [name, definition] of registered) STORAGE_DRIVERS.set(name, definition);
  await slice.stop();
  await remove(slice.dir);
});

test('the server lists a registered driver', async () => {
  const { environment } = await slice.ok<{ environment: { storage_supported_drivers: unknown[] } }>('GET', '/1.0');
  expect(environment.storage_supported_drivers).toContainEqual({ Name: 'tiny', Version: '0.1', Remote: true });
});

test('the metadata describes its keys, and the doctor runs its check', async () => {
  const { configs } = configurationMetadata();
  const keysOf = (entity: string): string[] => configs[entity]?.['common']?.keys.flatMap((key) => Object.keys(key)) ?? [];
  expect(keysOf('storage_tiny')).toEqual(expect.arrayContaining(['source', 'tiny.everywhere', 'volume.tiny.fast']));
  expect(keysOf('storage_volume_tiny')).toEqual(expect.arrayContaining(['size', 'tiny.fast']));
  expect(await storageProbes({ available: ['tiny'], used: ['tiny'] })['tiny']?.()).toEqual(ok('in use'));
});

test('its pools and volumes refuse invalid values and the keys of other drivers', async () => {
  const pool = await slice.ask('POST', POOLS, { name: 'bad', driver: 'tiny', config: { 'dir.shared': 'true' } });
  expect(pool.error).toBe('Invalid option "dir.shared"');
  const volume = await slice.ask('POST', `${POOLS}/shared/volumes/custom`, { name: 'bad', config: { 'tiny.fast': 'maybe' } });
  expect(volume.error).toContain('Invalid value for volume "bad" option "tiny.fast"');
});

test('the driver decides which pools are shared, and the daemon refuses to change that', async () => {
  expect(slice.get(InstanceVolumesService).isShared({ pool: 'shared' })).toBe(true);
  expect(isSharedPool({ driver: 'tiny', config: { 'tiny.everywhere': 'true' } })).toBe(true);
  expect(isSharedPool({ driver: 'tiny', config: { 'dir.shared': 'true' } })).toBe(false);
  const { error } = await slice.ask('PATCH', `${POOLS}/shared`, { config: { 'tiny.everywhere': 'false' } });
  expect(error).toBe('tiny.everywhere cannot be changed after the creation of a pool');
});

test('a volume is activated for use, and deactivated when a different member takes it', async () => {
  const volumes = slice.get(InstanceVolumesService);
  const volume = { pool: 'shared', project: 'default', name: 'c1', key: 'c1', type: 'container' } as const;
  await volumes.reach(volume);
  expect(locks.has('c1')).toBe(true);
  await volumes.release(volume);
  expect(locks.has('c1')).toBe(false);
});

test('a pool, a volume and a snapshot are created and deleted through the API', async () => {
  const path = join(slice.dir, 'storage-pools/own');
  const volume = `${POOLS}/own/volumes/custom/v`;
  await slice.ok('POST', POOLS, { name: 'own', driver: 'tiny' });
  // Without root, a volume can be given only to the user who runs the test.
  const config = { 'initial.uid': `${process.getuid?.()}`, 'initial.gid': `${process.getgid?.()}` };
  await slice.ok('POST', `${POOLS}/own/volumes/custom`, { name: 'v', config });
  await writeFile(join(path, 'custom/default_v/note'), 'kept');
  expect(await slice.outcome(await slice.ask('POST', `${volume}/snapshots`, { name: 's' }))).toBe('');
  expect(await readFile(join(path, 'custom-snapshots/default_v/s/note'), 'utf8')).toBe('kept');
  await slice.ok('DELETE', volume);
  expect(await readdir(join(path, 'custom'))).toEqual([]);
  await slice.ok('DELETE', `${POOLS}/own`);
  expect(existsSync(path)).toBe(false);
});
