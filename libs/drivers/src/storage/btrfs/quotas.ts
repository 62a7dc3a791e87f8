import { join } from 'node:path';
import { run, runOk } from '../programs/programs.js';
import type { TreeLimits } from '../trees/back-end.js';
import { rootId } from './subvolumes.js';
import type { VolumeSpec } from '../contract/specs.js';
import { DISK_FILE } from '../../disk/disk-file.js';
import { isDisk } from '../layout/volume-content.js';
import { isPresent, lstat, readFile } from '../../host/lanes/files.js';
import { ifPresent } from '../../host/files/if-present.js';

const SYSFS = '/sys/fs/btrfs';
/** Bit of `limit_flags`: the limit on referenced bytes counts (BTRFS_QGROUP_LIMIT_MAX_RFER). */
const LIMITS_REFERENCED = 1;
const SCAN_WAIT_MS = 20_000;

/**
 * Limits on what volumes hold, and how much they hold: the quota groups of one file system. They are switched on with the
 * first limit, for the file system pays for counting; without them nothing is known about sizes.
 */
export class Quotas implements TreeLimits {
  /** @param uuid Of the file system. */
  constructor(
    private readonly poolPath: string,
    private readonly uuid: string,
  ) {}

  static async of(poolPath: string): Promise<Quotas> {
    const shown = await runOk(['btrfs', 'filesystem', 'show', poolPath]);
    return new Quotas(poolPath, /uuid: (\S+)/.exec(shown)?.[1] ?? '');
  }

  /** The operator may enable or disable quotas at any time, so this is not cached. */
  areOn(): Promise<boolean> {
    return isPresent(join(SYSFS, this.uuid, 'qgroups'));
  }

  /** @param bytes Undefined: no limit. */
  async limit(path: string, bytes: number | undefined): Promise<void> {
    if (!(await this.areOn())) {
      if (bytes === undefined) return;
      await this.enable();
    }
    const id = await rootId(path);
    const group = `0/${id}`;
    if (!(await isPresent(this.groupPath(id)))) await runOk(['btrfs', 'qgroup', 'create', group, this.poolPath]);
    await runOk(['btrfs', 'qgroup', 'limit', bytes === undefined ? 'none' : String(bytes), group, this.poolPath]);
    // Formerly stock Incus limited exclusive bytes.
    await runOk(['btrfs', 'qgroup', 'limit', '-e', 'none', group, this.poolPath]);
  }

  /** New files inherit the compression of their directory. */
  async configure(path: string, volume: VolumeSpec, before?: VolumeSpec): Promise<void> {
    const wanted = volume.config['btrfs.compression'] ?? '';
    if (wanted === (before?.config['btrfs.compression'] ?? '')) return;
    // The content of a container is below `rootfs`, and a disk is one file. Links in their place count for nothing.
    const inner = join(path, isDisk(volume) ? DISK_FILE : 'rootfs');
    const found = volume.type === 'custom' && !isDisk(volume) ? undefined : await ifPresent(lstat(inner));
    const paths = found?.isFile() === true || found?.isDirectory() === true ? [path, inner] : [path];
    for (const one of paths) await runOk(['btrfs', 'property', 'set', '-t', 'inode', one, 'compression', wanted]);
  }

  /** Bytes a volume may hold; undefined without a limit. */
  async limitOf(path: string): Promise<number | undefined> {
    if (!(await this.areOn())) return undefined;
    const folder = this.groupPath(await rootId(path));
    if (!(await isPresent(folder))) return undefined;
    const flags = Number(await readFile(join(folder, 'limit_flags'), 'utf8'));
    return (flags & LIMITS_REFERENCED) === 0 ? undefined : Number(await readFile(join(folder, 'max_referenced'), 'utf8'));
  }

  /** Bytes that would be free if the volume were removed; undefined when nobody counts. */
  async exclusiveBytes(path: string): Promise<number | undefined> {
    if (!(await this.areOn())) return undefined;
    const folder = this.groupPath(await rootId(path));
    return (await isPresent(folder)) ? Number(await readFile(join(folder, 'exclusive'), 'utf8')) : undefined;
  }

  /** On older kernels quota groups outlive their subvolumes; tools that cannot clear them are no reason to fail. */
  async clearStale(): Promise<void> {
    if (await this.areOn()) await run(['btrfs', 'qgroup', 'clear-stale', this.poolPath]);
  }

  /** The kernel does not count new data until its first scan has ended. A large pool ends that scan in the background. */
  private async enable(): Promise<void> {
    await runOk(['btrfs', 'quota', 'enable', this.poolPath]);
    const signal = AbortSignal.timeout(SCAN_WAIT_MS);
    await runOk(['btrfs', 'quota', 'rescan', '-w', this.poolPath], { signal }).catch((error: unknown) => {
      if (!signal.aborted) throw error;
    });
  }

  private groupPath(id: string): string {
    return join(SYSFS, this.uuid, 'qgroups', `0_${id}`);
  }
}
