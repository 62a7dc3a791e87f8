import { isTrue } from '@incus/api/values/go-text.js';
import { parseByteSize } from '@incus/api/values/units.js';
import { Fault, invalid } from '@incus/base/fault.js';
import { run } from '../programs/programs.js';
import type { PoolSpec, VolumeSpec } from '../contract/specs.js';
import { mountOptionsOf, remountDevice } from '../block/file-systems.js';
import type { TreeLimits } from '../trees/back-end.js';
import { isChanged, requireUnchanged, settingOf, tooSmall } from '../config/volume-config.js';
import { inSnapshots, storedAt } from '../layout/volume-layout.js';
import { property, zfs } from './datasets.js';
import { isBlockMode, type ZfsFiles } from './zfs-files.js';
import { reserveZvol } from './zvols.js';

const NONE = '0';

/** What the datasets of a pool may hold: `quota` counts snapshots, `refquota` does not, and a reservation keeps others out. */
export class ZfsLimits implements TreeLimits {
  constructor(
    private readonly pool: PoolSpec,
    private readonly trees: ZfsFiles,
  ) {}

  async configure(path: string, volume: VolumeSpec, before?: VolumeSpec): Promise<void> {
    if (before !== undefined && isBlockMode(before) !== isBlockMode(volume)) throw invalid('zfs.block_mode cannot be changed');
    const device = await this.trees.deviceAt(path);
    if (device !== undefined) {
      if (before !== undefined) requireUnchanged(before.config, volume.config, ['block.filesystem', 'zfs.blocksize']);
      await reserveZvol(await this.trees.find(path), this.pool, volume, before);
      return remountDevice(device, path, mountOptionsOf(this.pool, before), mountOptionsOf(this.pool, volume));
    }
    const changed = (key: string): boolean => before !== undefined && isChanged(before.config, volume.config, key);
    if (changed('zfs.use_refquota') || changed('zfs.reserve_space')) await this.limit(path, await this.limitOf(path), volume);
    const blockBytes = parseByteSize(settingOf(this.pool, volume, 'zfs.blocksize'));
    if (blockBytes > 0) await zfs('set', `recordsize=${blockBytes}`, await this.trees.find(path));
    else if (changed('zfs.blocksize')) await zfs('inherit', 'recordsize', await this.trees.find(path));
  }

  async limit(path: string, bytes: number | undefined, volume?: VolumeSpec): Promise<void> {
    const device = await this.trees.deviceAt(path);
    if (device !== undefined) return bytes === undefined ? undefined : this.trees.resize(path, device, bytes);
    const size = String(bytes ?? 'none');
    const [prefix, other] = this.isSet('zfs.use_refquota', volume) ? ['ref', ''] : ['', 'ref'];
    const reserved = this.isSet('zfs.reserve_space', volume) ? size : 'none';
    const settings = [`${other}quota=none`, `${other}reservation=none`, `${prefix}quota=${size}`, `${prefix}reservation=${reserved}`];
    const { exitCode, stderr } = await run(['zfs', 'set', ...settings, await this.trees.find(path)]);
    if (exitCode === 0) return;
    throw stderr.includes('less than current used')
      ? tooSmall(bytes ?? 0)
      : new Fault('internal', `Failed to limit the volume: ${stderr.trim()}`);
  }

  async limitOf(path: string): Promise<number | undefined> {
    const limits = (await property(await this.trees.find(path), 'quota,refquota,volsize'))
      .split('\n')
      .filter((value) => value !== NONE && value !== '-');
    return limits[0] === undefined ? undefined : Number(limits[0]);
  }

  async exclusiveBytes(path: string): Promise<number | undefined> {
    const isWithoutSnapshots = !inSnapshots(this.pool, path) && this.isSet('zfs.use_refquota', storedAt(this.pool, path));
    return Number(await property(await this.trees.find(path), isWithoutSnapshots ? 'referenced' : 'used'));
  }

  private isSet(key: string, volume: VolumeSpec | undefined): boolean {
    return isTrue(settingOf(this.pool, volume, key));
  }
}
