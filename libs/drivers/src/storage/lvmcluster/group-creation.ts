import { isAbsolute } from 'node:path';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import { invalid, messageOf } from '@incus/base/fault.js';
import type { Undo } from '@incus/base/undo.js';
import { coded } from '@incus/base/standard-refusal.js';
import { isBlockDevice, sourceOf, wipeDisk } from '../block/loop-file.js';
import { devicesFileAdvice, listDevice, MISSING_GROUP } from '../lvm/devices-file.js';
import type { PoolSpec } from '../contract/specs.js';
import { groupOf, hasOtherOwner, listVolumesOf, lvm, ownerOf, sizeOption, USED } from '../lvm/logical-volumes.js';
import { run, runOk } from '../programs/programs.js';
import { realpath } from '../../host/lanes/files.js';
import { type Group, listGroups, LOCKING_ADVICE, notShared, requireSharedGroup, startLocking } from './shared-group.js';

/** The member that creates a pool waits two minutes for the others. */
const LOCK_START_MS = 100_000;
/** LVM's own 1 MiB is full at about a thousand logical volumes, and cannot grow. */
const METADATA_SIZE = '16MiB';

/** On the first member: creates the pool's volume group, or takes an empty one. @param onChecked Called before the first change. */
export async function claimGroup(pool: PoolSpec, undo: Undo, onChecked: () => Promise<void>): Promise<void> {
  const name = groupOf(pool);
  if (sourceOf(pool) === '') throw invalid('lvmcluster requires a shared physical device or a pre-existing shared VG to be used as source');
  if ((pool.config['size'] ?? '') !== '') throw invalid('Cannot specify size: an lvmcluster pool has the size of its volume group');
  const groups = await listGroups();
  const existing = groups.find((group) => group.name === name);
  const tags = ['--addtag', USED, '--addtag', ownerOf(pool)];
  if (existing === undefined) {
    const device = await freeDevice(pool, groups);
    await onChecked();
    if (isTrue(pool.config['source.wipe'])) await wipeDisk(device);
    const metadata = sizeOption('--metadatasize', pool.config['lvm.metadata_size'] || METADATA_SIZE);
    await lvm('vgcreate', '--shared', ...metadata, ...tags, '--', name, device).catch((error: unknown) => {
      throw /lock|host_id/.test(messageOf(error)) ? invalid(`${messageOf(error)}. ${LOCKING_ADVICE}`) : error;
    });
  } else {
    await requireFree(pool, existing);
    await onChecked();
    await lvm('vgchange', ...tags, '--', name);
  }
  undo.add('give the volume group back', () => freeGroup(pool));
  await startLocking(name, LOCK_START_MS);
}

/** On each further member. It changes nothing on the disk, whatever `source.wipe` says. */
export async function joinGroup(pool: PoolSpec): Promise<void> {
  if (isAbsolute(sourceOf(pool)) && (await isBlockDevice(sourceOf(pool)))) await listDevice(sourceOf(pool));
  const group = await requireSharedGroup(groupOf(pool));
  await requireSource(pool, group);
  if (!group.tags.includes(USED) || hasOtherOwner(pool, group.tags))
    throw invalid(`Volume group ${quote(group.name)} is not the one that the other members use for pool ${quote(pool.name)}`);
  await startLocking(group.name, LOCK_START_MS);
}

/** The group itself stays: LVM removes it only after every host has stopped it, and it may hold the global lock. */
export async function freeGroup(pool: PoolSpec): Promise<void> {
  await lvm('vgchange', '--deltag', USED, '--deltag', ownerOf(pool), '--', groupOf(pool));
}

async function requireSource(pool: PoolSpec, { name, devices }: Group): Promise<void> {
  const source = sourceOf(pool);
  if (isAbsolute(source) && !((await isBlockDevice(source)) && devices.includes(await realpath(source))))
    throw invalid(`A volume group already exists called ${quote(name)}, and ${quote(source)} is not one of its disks`, coded('name-taken'));
}

async function requireFree(pool: PoolSpec, group: Group): Promise<void> {
  const { name } = group;
  await requireSource(pool, group);
  if (!group.isShared) throw invalid(notShared(name));
  if (group.tags.includes(USED)) throw invalid(`Volume group ${quote(name)} is already used by Incus`);
  // With a disk as the source, this is the group that an earlier pool with these keys has left.
  if (!isAbsolute(sourceOf(pool)) && (pool.config['lvm.metadata_size'] ?? '') !== '')
    throw invalid('Cannot specify lvm.metadata_size when using an existing volume group');
  await startLocking(name, LOCK_START_MS);
  if ((await listVolumesOf(name)).length > 0) throw invalid(`Volume group ${quote(name)} is not empty`);
}

/** Other hosts may be using a shared disk, so `source.wipe` destroys no volume group. */
async function freeDevice(pool: PoolSpec, groups: readonly Group[]): Promise<string> {
  const source = sourceOf(pool);
  if (!isAbsolute(source))
    throw invalid(`The requested volume group ${quote(source)} does not exist${await devicesFileAdvice(source)}`, MISSING_GROUP);
  if (!(await isBlockDevice(source))) throw invalid(`${quote(source)} is not a block device`);
  const node = await realpath(source);
  const user = groups.find(({ devices }) => devices.includes(node));
  if (user !== undefined)
    throw invalid(`${quote(source)} belongs to volume group ${quote(user.name)}. Use that group as the source, or remove it with vgremove`);
  // LVM does not show a single path of a multipath disk, or a disk that its filter hides.
  for (const device of (await runOk(['lsblk', '--noheadings', '--list', '--paths', '--output', 'NAME', '--', source]))
    .trim()
    .split(/\s+/)) {
    if ((await signatureOf(device)) !== 'LVM2_member') continue;
    const { exitCode, stdout } = await run(['pvs', '--shared', '--foreign', '--readonly', '--noheadings', '-o', 'vg_name', device]);
    if (exitCode !== 0 || stdout.trim() !== '')
      throw invalid(`${quote(device)} may belong to a volume group. If no host uses it, erase it with wipefs`);
  }
  const found = await signatureOf(source);
  if (found !== '' && found !== 'LVM2_member' && !isTrue(pool.config['source.wipe']))
    throw invalid(`${quote(source)} holds data (${found}). Set source.wipe=true to erase it`);
  return source;
}

/** The file system or partition table on a device. Empty without one. */
const signatureOf = async (device: string): Promise<string> =>
  (await run(['blkid', '--probe', '-s', 'TYPE', '-s', 'PTTYPE', '-o', 'value', device])).stdout.trim();
