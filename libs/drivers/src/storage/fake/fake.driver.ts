import { cp, lstat, mkdir, readdir, readFile, rename, rm, rmdir, stat, statfs, symlink, writeFile } from 'node:fs/promises';
import { join, relative } from 'node:path';
import type { Duplex } from 'node:stream';
import { setTimeout as delay } from 'node:timers/promises';
import { stringify } from 'yaml';
import { conflict, Fault } from '@incus/base/fault.js';
import { invariant } from '@incus/base/invariant.js';
import { ifPresent } from '../../host/if-present.js';
import { readImageMetadata } from '../../image/image-metadata.js';
import { MemoryTree } from '../../sftp/memory-tree.js';
import { MemorySftpServer } from '../../sftp/sftp-server.js';
import type {
  CopySource,
  Fill,
  ImageFiles,
  PoolResources,
  PoolSpec,
  ProgressReport,
  SnapshotRef,
  StorageDriver,
  VolumeContent,
  VolumeRef,
  VolumeSpec,
  VolumeType,
} from '../driver.js';
import { receiveDocument, sendDocument } from '../transport/channel.js';
import { type ReceiveOrder, rsyncType, type SendOrder, type TransferableVolumes, type TransferType } from '../transport/volume-transfer.js';
import { fileDisk } from '../../disk/disk-file.js';
import { fitContent, makeEmptyContent } from '../volume-content.js';
import { DIR_POOL_RULES, isSharedPool, sizeOf, validatePoolConfig, validateVolumeConfig } from '../volume-config.js';

/** A step that a test can make fail or take long. */
export type FakeStep =
  | 'createPool'
  | 'deletePool'
  | 'mountPool'
  | 'createVolume'
  | 'createVolumeFromImage'
  | 'createVolumeFromCopy'
  | 'createSnapshot'
  | 'renameSnapshot'
  | 'deleteSnapshot'
  | 'restoreSnapshot'
  | 'replaceVolume'
  | 'renameVolume'
  | 'sendOver'
  | 'receiveOver'
  | 'deleteVolume';

const FOLDERS: Readonly<Record<VolumeType, string>> = {
  container: 'containers',
  'virtual-machine': 'virtual-machines',
  custom: 'custom',
  image: 'images',
};

/**
 * Stands in for the directory driver where there is no root: same name, same checks, same places, but no owners, no
 * mounts, and of an image only its metadata: root file systems stay empty. Thousands of volumes are quick to make.
 */
export class FakeStorageDriver implements StorageDriver, TransferableVolumes {
  readonly name = 'dir';
  readonly version = '1';
  readonly remote = false;
  readonly showsImages = false;
  /** What {@link setSize} was told last, by path of the volume. */
  readonly sizes = new Map<string, number | undefined>();
  private readonly failures = new Map<FakeStep, Fault[]>();
  private readonly delaysMs = new Map<FakeStep, number>();
  private readonly metadata = new Map<string, Promise<string>>();
  private readonly trees = new Map<string, MemoryTree>();
  /** What {@link usageBytes} tells, by path of the volume. */
  readonly usage = new Map<string, number>();

  /** The next call of this step fails. Several calls queue up. */
  failNext(step: FakeStep, fault: Fault): void {
    this.failures.set(step, [...(this.failures.get(step) ?? []), fault]);
  }

  /** Every call of this step takes at least so long, in milliseconds; an abort ends the wait. */
  setDelay(step: FakeStep, ms: number): void {
    this.delaysMs.set(step, ms);
  }

  validatePool(config: Readonly<Record<string, string>>): void {
    validatePoolConfig(config, DIR_POOL_RULES);
  }

  validateVolume(type: VolumeType, config: Readonly<Record<string, string>>, name = '', content: VolumeContent = 'filesystem'): void {
    validateVolumeConfig(type, content, config, name);
  }

  fillPool(pool: PoolSpec): Readonly<Record<string, string>> {
    return { source: (pool.config['source'] ?? '') === '' ? pool.path : (pool.config['source'] ?? '') };
  }

  async createPool(pool: PoolSpec): Promise<Readonly<Record<string, string>>> {
    await this.step('createPool');
    if (await exists(pool.path)) throw conflict(`Storage pool directory "${pool.path}" already exists`);
    // In place of the mount.
    if (isSharedPool(pool.config)) await symlink(pool.config['source'] ?? '', pool.path);
    await this.makeFolders(pool).catch(async (error: unknown) => {
      await rm(pool.path, { recursive: true, force: true });
      throw error;
    });
    return pool.config;
  }

  updatePool(): Promise<void> {
    return Promise.resolve();
  }

  async setSize(pool: PoolSpec, volume: VolumeSpec): Promise<void> {
    await fitContent(this.volumePath(pool, volume), volume, fileDisk(this.volumePath(pool, volume)));
    this.sizes.set(this.volumePath(pool, volume), sizeOf(volume.config));
  }

  async deletePool(pool: PoolSpec): Promise<void> {
    await this.step('deletePool');
    if (!(await exists(pool.path))) return;
    // There is no telling here who is the last.
    if ((await lstat(pool.path)).isSymbolicLink()) return rm(pool.path);
    for (const folder of Object.values(FOLDERS)) {
      if (folder !== FOLDERS.image && (await readdir(join(pool.path, folder))).length > 0) {
        throw conflict('The storage pool is currently in use', { folder });
      }
    }
    for (const folder of Object.values(FOLDERS)) {
      for (const path of [folder, `${folder}-snapshots`]) await rm(join(pool.path, path), { recursive: true, force: true });
    }
    await rmdir(pool.path);
  }

  abandonPool(pool: PoolSpec): Promise<void> {
    return this.deletePool(pool);
  }

  async mountPool(pool: PoolSpec): Promise<void> {
    await this.step('mountPool');
    await this.makeFolders(pool);
  }

  unmountPool(_pool: PoolSpec): Promise<void> {
    return Promise.resolve();
  }

  boundSnapshots(): Promise<SnapshotRef[]> {
    return Promise.resolve([]);
  }

  releasePool(_pool: PoolSpec): Promise<void> {
    return Promise.resolve();
  }

  stop(): Promise<void> {
    return Promise.resolve();
  }

  async resources(pool: PoolSpec): Promise<PoolResources> {
    const space = await statfs(pool.path);
    return {
      space: { used: (space.blocks - space.bfree) * space.bsize, total: space.blocks * space.bsize },
      inodes: { used: space.files - space.ffree, total: space.files },
    };
  }

  volumePath(pool: PoolSpec, volume: VolumeRef): string {
    const name = volume.diskName;
    invariant(name !== '' && name !== '.' && name !== '..' && !/[/\0]/.test(name), `unusable volume name ${JSON.stringify(name)}`);
    return join(pool.path, FOLDERS[volume.type], name);
  }

  hasVolume(pool: PoolSpec, volume: VolumeRef): Promise<boolean> {
    return exists(this.volumePath(pool, volume));
  }

  /** Only the daemon writes to these pools. */
  checkForeignObjects(): Promise<void> {
    return Promise.resolve();
  }

  async listVolumes(pool: PoolSpec): Promise<VolumeRef[]> {
    const found: VolumeRef[] = [];
    for (const type of ['container', 'virtual-machine', 'custom'] as const)
      for (const diskName of await readdir(join(pool.path, FOLDERS[type]))) found.push({ type, diskName });
    return found;
  }

  async createVolume(pool: PoolSpec, volume: VolumeSpec, signal: AbortSignal, fill?: Fill): Promise<void> {
    await this.step('createVolume', signal);
    if (fill === undefined) await this.makeVolume(pool, volume);
    else await this.filled(this.volumePath(pool, volume), fill);
  }

  async createVolumeFromImage(
    pool: PoolSpec,
    volume: VolumeSpec,
    image: ImageFiles,
    onProgress: (report: ProgressReport) => void,
    signal: AbortSignal,
  ): Promise<void> {
    await this.step('createVolumeFromImage', signal);
    const metadata = await this.metadataOf(image);
    await this.makeVolume(pool, volume);
    await writeFile(join(this.volumePath(pool, volume), 'metadata.yaml'), metadata);
    onProgress({ percent: 100, processedBytes: metadata.length, bytesPerSecond: 0 });
  }

  prepareVolume(_pool: PoolSpec, _volume: VolumeRef, _ownerUid: number): Promise<void> {
    return Promise.resolve();
  }

  async renameVolume(pool: PoolSpec, from: VolumeRef, to: VolumeRef): Promise<void> {
    await this.step('renameVolume');
    const target = this.volumePath(pool, to);
    if (await exists(target)) throw conflict(`Volume path "${target}" already exists`);
    await rename(this.volumePath(pool, from), target);
    await moveIfThere(this.snapshotsPath(pool, from), this.snapshotsPath(pool, to));
  }

  async finishRename(pool: PoolSpec, from: VolumeRef, to: VolumeRef): Promise<void> {
    if ((await this.hasVolume(pool, from)) && (await this.hasVolume(pool, to))) return;
    await moveIfThere(this.volumePath(pool, from), this.volumePath(pool, to));
    await moveIfThere(this.snapshotsPath(pool, from), this.snapshotsPath(pool, to));
  }

  async createVolumeFromCopy(pool: PoolSpec, volume: VolumeSpec, source: CopySource, signal: AbortSignal): Promise<void> {
    await this.step('createVolumeFromCopy', signal);
    const path = this.volumePath(pool, volume);
    if (await exists(path)) throw conflict(`Volume path "${path}" already exists`);
    await cp(this.sourcePath(source), path, COPY);
  }

  snapshotsPath(pool: PoolSpec, volume: VolumeRef): string {
    return join(pool.path, `${FOLDERS[volume.type]}-snapshots`, volume.diskName);
  }

  snapshotPath(pool: PoolSpec, snapshot: SnapshotRef): string {
    invariant(!snapshot.snapshot.includes('/') && !['', '.', '..'].includes(snapshot.snapshot), 'unusable snapshot name');
    return join(this.snapshotsPath(pool, snapshot), snapshot.snapshot);
  }

  reachSnapshot(pool: PoolSpec, snapshot: SnapshotRef): Promise<string> {
    return Promise.resolve(this.snapshotPath(pool, snapshot));
  }

  async listSnapshots(pool: PoolSpec, volume: VolumeRef): Promise<string[]> {
    const folder = this.snapshotsPath(pool, volume);
    return (await exists(folder)) ? (await readdir(folder)).sort() : [];
  }

  async createSnapshot(pool: PoolSpec, snapshot: SnapshotRef, signal: AbortSignal, source?: CopySource | Fill): Promise<void> {
    await this.step('createSnapshot', signal);
    const path = this.snapshotPath(pool, snapshot);
    if (await exists(path)) throw conflict(`Snapshot path "${path}" already exists`);
    if (typeof source === 'function') return await this.filled(path, source);
    await cp(source === undefined ? this.volumePath(pool, snapshot) : this.sourcePath(source), path, COPY);
  }

  async renameSnapshot(pool: PoolSpec, from: SnapshotRef, newName: string): Promise<void> {
    await this.step('renameSnapshot');
    await rename(this.snapshotPath(pool, from), this.snapshotPath(pool, { ...from, snapshot: newName }));
  }

  rewriteSnapshot(pool: PoolSpec, snapshot: SnapshotRef, work: (directory: string) => Promise<void>): Promise<void> {
    return work(this.snapshotPath(pool, snapshot));
  }

  async deleteSnapshot(pool: PoolSpec, snapshot: SnapshotRef): Promise<void> {
    await this.step('deleteSnapshot');
    await rm(this.snapshotPath(pool, snapshot), { recursive: true, force: true });
    if ((await this.listSnapshots(pool, snapshot)).length === 0)
      await rm(this.snapshotsPath(pool, snapshot), { recursive: true, force: true });
  }

  async restoreSnapshot(pool: PoolSpec, snapshot: SnapshotRef, signal: AbortSignal): Promise<void> {
    await this.step('restoreSnapshot', signal);
    const path = this.volumePath(pool, snapshot);
    await rename(path, formerOf(path));
    await cp(this.snapshotPath(pool, snapshot), path, COPY);
  }

  async replaceVolume(pool: PoolSpec, volume: VolumeRef, source: CopySource, signal: AbortSignal): Promise<void> {
    await this.step('replaceVolume', signal);
    const path = this.volumePath(pool, volume);
    await rename(path, formerOf(path));
    await cp(this.sourcePath(source), path, COPY);
  }

  async finishRestore(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    await rm(formerOf(this.volumePath(pool, volume)), { recursive: true, force: true });
  }

  async undoRestore(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    const path = this.volumePath(pool, volume);
    if (!(await exists(formerOf(path)))) return;
    await rm(path, { recursive: true, force: true });
    await rename(formerOf(path), path);
  }

  async deleteVolume(pool: PoolSpec, volume: VolumeRef): Promise<void> {
    await this.step('deleteVolume');
    if ((await this.listSnapshots(pool, volume)).length > 0) throw conflict('Cannot remove a volume that has snapshots');
    this.trees.delete(this.volumePath(pool, volume));
    await rm(this.volumePath(pool, volume), { recursive: true, force: true });
  }

  deleteImage(_pool: PoolSpec, fingerprint: string): Promise<void> {
    this.metadata.delete(fingerprint);
    return Promise.resolve();
  }

  transferTypes(pool: PoolSpec): readonly TransferType[] {
    return [rsyncType(pool)];
  }

  /** Between fakes only: plain files, as a list. */
  async sendOver(pool: PoolSpec, from: VolumeRef | SnapshotRef, order: SendOrder): Promise<void> {
    await this.step('sendOver', order.signal);
    for (const snapshot of order.snapshots)
      await sendDocument(order.channel, await readFiles(this.snapshotPath(pool, { ...from, snapshot })));
    await sendDocument(order.channel, await readFiles(this.sourcePath({ pool, from })));
  }

  async receiveOver(pool: PoolSpec, volume: VolumeSpec, order: ReceiveOrder): Promise<void> {
    await this.step('receiveOver', order.signal);
    const path = this.volumePath(pool, volume);
    if (!order.refresh && (await exists(path))) throw conflict(`Volume path "${path}" already exists`);
    const trees: (readonly [string, unknown])[] = [];
    for (const snapshot of order.snapshots)
      trees.push([this.snapshotPath(pool, { ...volume, snapshot }), await receiveDocument(order.channel)]);
    for (let pass = 0; pass < (order.twice ? 2 : 1); pass++) trees.push([path, await receiveDocument(order.channel)]);
    if (order.refresh) await rename(path, formerOf(path));
    for (const [target, files] of trees) await writeFiles(target, files as Record<string, string | null>);
  }

  /** A tree of its own, in memory: copies and snapshots know nothing of it. */
  openFiles(pool: PoolSpec, from: VolumeRef | SnapshotRef): Promise<Duplex> {
    const path = this.sourcePath({ pool, from });
    const tree = this.trees.get(path) ?? new MemoryTree();
    this.trees.set(path, tree);
    return Promise.resolve(MemorySftpServer.serve(tree));
  }

  usageBytes(pool: PoolSpec, volume: VolumeRef | SnapshotRef): Promise<number | undefined> {
    return Promise.resolve(this.usage.get(this.sourcePath({ pool, from: volume })));
  }

  private sourcePath({ pool, from }: CopySource): string {
    return 'snapshot' in from ? this.snapshotPath(pool, from) : this.volumePath(pool, from);
  }

  private async step(step: FakeStep, signal?: AbortSignal): Promise<void> {
    signal?.throwIfAborted();
    const ms = this.delaysMs.get(step);
    if (ms !== undefined) await delay(ms, undefined, signal === undefined ? {} : { signal });
    const fault = this.failures.get(step)?.shift();
    if (fault !== undefined) throw fault;
  }

  private async makeFolders(pool: PoolSpec): Promise<void> {
    for (const folder of Object.values(FOLDERS)) {
      await mkdir(join(pool.path, folder), { recursive: true });
      if (folder !== FOLDERS.image) await mkdir(join(pool.path, `${folder}-snapshots`), { recursive: true });
    }
  }

  private async filled(path: string, fill: Fill): Promise<void> {
    if (await exists(path)) throw conflict(`Volume path "${path}" already exists`);
    await mkdir(path, { recursive: true });
    try {
      await fill(path, fileDisk(path));
    } catch (error) {
      await rm(path, { recursive: true, force: true });
      throw error;
    }
  }

  private async makeVolume(pool: PoolSpec, volume: VolumeSpec): Promise<void> {
    const path = this.volumePath(pool, volume);
    if (await exists(path)) throw conflict(`Volume path "${path}" already exists`);
    await mkdir(path, { recursive: true });
    await makeEmptyContent(volume)(path, fileDisk(path));
  }

  private metadataOf(image: ImageFiles): Promise<string> {
    let metadata = this.metadata.get(image.fingerprint);
    if (metadata === undefined) {
      // Without the files of its templates there is nothing to apply.
      metadata = readImageMetadata(image.metadataPath).then((read) => stringify({ ...read.metadata, templates: {} }));
      this.metadata.set(image.fingerprint, metadata);
      metadata.catch(() => this.metadata.delete(image.fingerprint));
    }
    return metadata;
  }
}

const COPY = { recursive: true, preserveTimestamps: true, verbatimSymlinks: true } as const;

/** Content in base64 by relative path; null: a directory. */
async function readFiles(root: string): Promise<Record<string, string | null>> {
  const files: Record<string, string | null> = {};
  for (const entry of await readdir(root, { recursive: true, withFileTypes: true })) {
    const path = join(entry.parentPath, entry.name);
    files[relative(root, path)] = entry.isFile() ? (await readFile(path)).toString('base64') : null;
  }
  return files;
}

async function writeFiles(root: string, files: Readonly<Record<string, string | null>>): Promise<void> {
  await mkdir(root, { recursive: true });
  for (const [path, content] of Object.entries(files).sort(([a], [b]) => (a < b ? -1 : 1))) {
    if (content === null) await mkdir(join(root, path), { recursive: true });
    else await writeFile(join(root, path), Buffer.from(content, 'base64'));
  }
}

const formerOf = (path: string): string => `${path}.former`;

async function moveIfThere(from: string, to: string): Promise<void> {
  if (!(await exists(to)) && (await exists(from))) await rename(from, to);
}

async function exists(path: string): Promise<boolean> {
  return ifPresent(stat(path)).then((found) => found !== undefined);
}
