import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdir, mkdtemp, open, readFile, rm, truncate, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { diskIn } from '@incus/drivers/disk/disk-file.js';
import { dirDriver } from '@incus/drivers/storage/dir/dir.driver.js';
import type { ImageFiles } from '@incus/drivers/storage/contract/images.js';
import type { PoolSpec, SnapshotRef, VolumeRef, VolumeSpec } from '@incus/drivers/storage/contract/specs.js';
import { btrfsDriver } from '@incus/drivers/storage/btrfs/btrfs.driver.js';
import { cephfsDriver } from '@incus/drivers/storage/cephfs/cephfs.driver.js';
import type { StorageDriver } from '@incus/drivers/storage/driver.js';
import { lvmDriver } from '@incus/drivers/storage/lvm/lvm.driver.js';
import { lvmClusterDriver } from '@incus/drivers/storage/lvmcluster/lvmcluster.driver.js';
import { cephDriver } from '@incus/drivers/storage/rbd/rbd.driver.js';
import { zfsDriver } from '@incus/drivers/storage/zfs/zfs.driver.js';
import { STORAGE_DRIVERS } from '@incus/drivers/storage/registry.js';
import { TreeDriver } from '@incus/drivers/storage/tree-driver/tree.driver.js';
import { isKilled } from './mortal-spawn.js';
import { removeSharedGroup, withSharedDisk } from './shared-disk.js';

/** A kind of pool that passes the suite: a driver, and how its pools are made. */
export interface Kind {
  readonly driver: string;
  readonly config: Readonly<Record<string, string>>;
  /** Directories have no limits. */
  readonly hasLimits: boolean;
  /** Volumes reserve their whole size, and share no blocks. */
  readonly isThick?: boolean;
  /** Keys that differ between pools. */
  readonly configOf?: (pool: string) => Readonly<Record<string, string>>;
}

const MIB = 1024 ** 2;
const POOL_SIZE = '600MiB';
/** Where tests write on disks. */
const NOTE_AT = 8 * MIB;

export const KINDS: Readonly<Record<string, Kind>> = {
  ceph: { driver: 'ceph', config: { 'ceph.osd.pg_num': '4', 'volume.size': '320MiB' }, hasLimits: true },
  dir: { driver: 'dir', config: {}, hasLimits: false },
  btrfs: { driver: 'btrfs', config: { size: POOL_SIZE }, hasLimits: true },
  cephfs: { driver: 'cephfs', config: {}, configOf: (pool) => ({ source: `suite/pools/${pool}` }), hasLimits: false },
  zfs: { driver: 'zfs', config: { size: POOL_SIZE }, hasLimits: true },
  lvm: { driver: 'lvm', config: { size: POOL_SIZE }, hasLimits: true },
  lvmcluster: { driver: 'lvmcluster', config: { size: '3GiB', 'volume.size': '40MiB' }, hasLimits: true, isThick: true },
  // Nothing is shared there: a snapshot of a virtual machine takes 500 MiB beside its disk.
  'lvm-thick': {
    driver: 'lvm',
    config: { size: '3GiB', 'lvm.use_thinpool': 'false', 'volume.size': '40MiB' },
    hasLimits: true,
    isThick: true,
  },
};

export const never: AbortSignal = new AbortController().signal;
export const ignore = (): void => undefined;

export interface Place {
  /** Stands for INCUS_DIR. */
  readonly folder: string;
  /** Sets the names of its pools apart from those of other places: volume groups and pools of ZFS belong to the whole machine. */
  readonly label: string;
  readonly sidecar: string;
  readonly image: ImageFiles;
}

/** These create a driver for a version that is already known. */
const FOR_VERSION: Readonly<Record<string, typeof btrfsDriver>> = {
  btrfs: btrfsDriver,
  ceph: cephDriver,
  lvm: lvmDriver,
  lvmcluster: lvmClusterDriver,
  zfs: zfsDriver,
};
/** Asked for once: each program takes its time in an emulated machine. */
const versions = new Map<string, string>();

/** @throws where this machine lacks the tools */
export async function makeDriver(name: string, sidecar: string): Promise<TreeDriver> {
  // The time limits of a killed driver still run out.
  const onProblem = (what: string, error: unknown): void => void (isKilled() || console.error(what, error));
  const clock = { nowMs: () => Date.now(), sleep: (ms: number) => delay(ms) };
  const options = { clock, copier: [sidecar, 'copy'] as const, sidecar, onProblem };
  if (name === 'dir') return dirDriver({ ...options, spares: { countMax: 0, quietMs: 0 } });
  // It lacks only `replicas`, which none of its cases uses.
  if (name === 'cephfs') return cephfsDriver('', options) as StorageDriver as TreeDriver;
  const known = versions.get(name);
  const driver =
    (known === undefined ? undefined : FOR_VERSION[name]?.(known, options)) ?? (await STORAGE_DRIVERS.get(name)?.load(options));
  if (!(driver instanceof TreeDriver)) throw new Error(`this host lacks what the driver ${name} needs`);
  versions.set(name, driver.version);
  return driver;
}

/** A driver with one pool, as the daemon has them, and words for what tests do with it. */
export class Bed {
  private constructor(
    readonly kind: Kind,
    readonly place: Place,
    public driver: TreeDriver,
    public pool: PoolSpec,
    /** Stands for the database: volumes by their names on disk. */
    private readonly rows: Map<string, VolumeSpec>,
  ) {}

  static async make(kind: Kind, place: Place, called = 'pool', config: Readonly<Record<string, string>> = {}): Promise<Bed> {
    const name = `${place.label}-${called}`;
    const driver = await makeDriver(kind.driver, place.sidecar);
    await mkdir(join(place.folder, 'storage-pools'), { recursive: true });
    const path = join(place.folder, 'storage-pools', name);
    const rows = new Map<string, VolumeSpec>();
    const storedVolume = ({ diskName }: VolumeRef): VolumeSpec | undefined => rows.get(diskName);
    const keys = { ...kind.config, ...kind.configOf?.(name), ...config };
    const asked = { name, driver: kind.driver, config: kind.driver === 'lvmcluster' ? withSharedDisk(keys) : keys, path, storedVolume };
    driver.pools.validate(asked.config);
    const filled = { ...asked, config: { ...asked.config, ...(await driver.pools.fillConfig(asked)) } };
    return new Bed(kind, place, driver, { ...filled, config: await driver.pools.create(filled) }, rows);
  }

  /** A further member of this shared pool, with a driver and a directory of its own. */
  async join(member: string, database: Pick<PoolSpec, 'storedVolume' | 'sharing'>): Promise<Bed> {
    const place = { ...this.place, folder: await mkdtemp(join(this.place.folder, `${member}-`)) };
    const pool = { ...this.pool, ...database, member, path: join(place.folder, 'storage-pools', this.pool.name) };
    const driver = await makeDriver(this.kind.driver, place.sidecar);
    await mkdir(pool.path, { recursive: true });
    await driver.pools.mount(pool);
    return new Bed(this.kind, place, driver, pool, new Map());
  }

  /** Removes all volumes. */
  async empty(): Promise<void> {
    for (const volume of await this.driver.volumes.list(this.pool)) await this.removeVolume(volume);
  }

  /** Removes the pool with everything in it. */
  async remove(): Promise<void> {
    await this.empty();
    await this.driver.pools.delete(this.pool);
    if (this.kind.driver === 'lvmcluster') removeSharedGroup(this.pool);
    await this.driver.stop();
  }

  async removeVolume(volume: VolumeRef): Promise<void> {
    for (const snapshot of await this.driver.snapshots.list(this.pool, volume))
      await this.driver.snapshots.delete(this.pool, { ...volume, snapshot });
    await this.driver.volumes.delete(this.pool, volume);
    this.rows.delete(volume.diskName);
  }

  /** The daemon goes, or was killed, and comes again; with `reboot` the machine does, so that nothing is mounted. */
  async restart({ reboot, isKilled = false }: { readonly reboot: boolean; readonly isKilled?: boolean }): Promise<void> {
    if (!isKilled) await this.driver.stop();
    this.driver = await makeDriver(this.kind.driver, this.place.sidecar);
    if (reboot) await this.driver.pools.unmount(this.pool);
    await this.driver.pools.mount(this.pool);
  }

  /** A container of the image, or anything else without content. */
  async make(volume: VolumeSpec): Promise<void> {
    if (volume.type === 'container') await this.launch(volume.diskName, volume.config);
    else await this.driver.volumes.create(this.pool, volume, never);
  }

  async launch(diskName: string, config: Readonly<Record<string, string>> = {}): Promise<VolumeSpec> {
    const volume: VolumeSpec = { type: 'container', diskName, config };
    await this.driver.images.createVolume(this.pool, volume, this.place.image, ignore, never);
    this.rows.set(diskName, volume);
    return volume;
  }

  async custom(diskName: string, config: Readonly<Record<string, string>> = {}): Promise<VolumeSpec> {
    const volume: VolumeSpec = { type: 'custom', diskName, config };
    await this.driver.volumes.create(this.pool, volume, never);
    this.rows.set(diskName, volume);
    return volume;
  }

  snapshot(volume: VolumeRef, snapshot: string): Promise<void> {
    return this.driver.snapshots.create(this.pool, refOf(volume, snapshot), never);
  }

  async restore(volume: VolumeRef, snapshot: string): Promise<void> {
    await this.driver.snapshots.restore(this.pool, refOf(volume, snapshot), never);
    await this.driver.volumes.finishRestore(this.pool, volume);
  }

  async set(volume: VolumeSpec, keys: VolumeSpec['config']): Promise<void> {
    const { config } = this.rows.get(volume.diskName) ?? volume;
    const changed = { ...volume, config: { ...config, ...keys } };
    await this.driver.volumes.update(this.pool, changed, config);
    this.rows.set(volume.diskName, changed);
  }

  async setPool(keys: PoolSpec['config']): Promise<void> {
    const changed = { ...this.pool, config: { ...this.pool.config, ...keys } };
    await this.driver.pools.update(changed, this.pool.config);
    this.pool = changed;
  }

  /** Runs `work` with loop devices of its own. */
  async withDisks(count: number, work: (devices: readonly string[]) => Promise<void>): Promise<void> {
    const files = Array.from({ length: count }, (_, index) => join(this.place.folder, `disk-${index}`));
    const devices: string[] = [];
    try {
      for (const file of files) {
        await writeFile(file, '');
        await truncate(file, 400 * MIB);
        devices.push(execFileSync('losetup', ['--find', '--show', file], { encoding: 'utf8' }).trim());
      }
      await work(devices);
    } finally {
      for (const device of devices) execFileSync('losetup', ['--detach', device]);
      for (const file of files) await rm(file, { force: true });
    }
  }

  pathOf(volume: VolumeRef, file = ''): string {
    return join(this.driver.volumes.path(this.pool, volume), file);
  }

  async write(volume: VolumeRef, text: string): Promise<void> {
    const disk = await diskIn(this.pathOf(volume));
    await (disk === undefined ? writeFile(this.pathOf(volume, noteOf(volume)), text) : writeRecord(disk, text));
  }

  read(volume: VolumeRef): Promise<string> {
    return readRecord(this.pathOf(volume), volume);
  }

  async readSnapshot(volume: VolumeRef, snapshot: string): Promise<string> {
    return readRecord(await this.driver.snapshots.activate(this.pool, refOf(volume, snapshot)), volume);
  }

  async fill(volume: VolumeRef, mib: number, file: string): Promise<void> {
    const path = this.pathOf(volume, file);
    // Some file systems compress what they can.
    const block = randomBytes(MIB);
    try {
      for (let count = 0; count < mib; count++) await writeFile(path, block, { flag: 'a', flush: true });
    } catch (error) {
      await rm(path, { force: true });
      throw error;
    }
  }
}

export const refOf = ({ type, diskName }: VolumeRef, snapshot: string): SnapshotRef => ({ type, diskName, snapshot });
export const noteOf = ({ type }: VolumeRef): string => (type === 'container' ? 'rootfs/note' : 'note');

const SECTOR_BYTES = 512;

async function writeRecord(disk: string, text: string): Promise<void> {
  const handle = await open(disk, 'r+');
  try {
    await handle.write(Buffer.from(text.padEnd(SECTOR_BYTES)), 0, SECTOR_BYTES, NOTE_AT);
  } finally {
    await handle.close();
  }
}

export async function readRecord(directory: string, volume: VolumeRef): Promise<string> {
  const disk = await diskIn(directory);
  if (disk === undefined) return readFile(join(directory, noteOf(volume)), 'utf8');
  const handle = await open(disk, 'r');
  const { buffer } = await handle.read(Buffer.alloc(SECTOR_BYTES), 0, SECTOR_BYTES, NOTE_AT);
  await handle.close();
  return buffer.toString().replace(/[\0 ]+$/, '');
}
