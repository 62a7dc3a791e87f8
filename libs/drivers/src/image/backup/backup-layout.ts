import { join } from 'node:path';
import { DISK_FILE, requireDisk, type VolumeDisk } from '../../disk/disk-file.js';
import type { KeepsNode } from '../archive/archive-policy.js';
import type { ArchiveArea } from '../archive/archive-policy.js';
import type { BackedUpTree } from './backup-pack.js';
import { unpackBackupDisk, unpackBackupTree } from './backup-unpack.js';

/** Where a volume and its snapshots lie in a backup, and what each of them consists of. */
export interface BackupLayout {
  /** The directory of a dependent volume. Default: `backup`. */
  readonly top?: string;
  readonly volume: string;
  readonly snapshots: string;
  /** Trees of files, and what may be in them. Undefined: none. */
  readonly files: ArchiveArea | undefined;
  /** A disk, which lies beside the tree. */
  readonly hasDisk: boolean;
}

export const CONTAINER_LAYOUT: BackupLayout = {
  volume: 'backup/container',
  snapshots: 'backup/snapshots',
  files: 'volume',
  hasDisk: false,
};
export const MACHINE_LAYOUT: BackupLayout = {
  volume: 'backup/virtual-machine',
  snapshots: 'backup/virtual-machine-snapshots',
  files: 'machine',
  hasDisk: true,
};
const custom = { volume: 'backup/volume', snapshots: 'backup/volume-snapshots' };
export const CUSTOM_FILES_LAYOUT: BackupLayout = { ...custom, files: 'custom', hasDisk: false };
export const CUSTOM_DISK_LAYOUT: BackupLayout = { ...custom, files: undefined, hasDisk: true };

/** The layout of a custom volume in the backup of its instance. */
export function dependentLayout(layout: BackupLayout, device: string): BackupLayout {
  const top = `backup/${device}`;
  return { ...layout, top, volume: `${top}/volume`, snapshots: `${top}/volume-snapshots` };
}

/** @param snapshot Undefined: the volume itself. */
export const treeOf = (layout: BackupLayout, snapshot?: string): string =>
  snapshot === undefined ? layout.volume : `${layout.snapshots}/${snapshot}`;
const diskOf = (layout: BackupLayout, snapshot?: string): string => `${treeOf(layout, snapshot)}.img`;

/** What goes into a backup of a directory that holds the volume or one of its snapshots. */
export async function packedParts(layout: BackupLayout, directory: string, snapshot?: string): Promise<BackedUpTree[]> {
  const name = treeOf(layout, snapshot);
  const disk = layout.hasDisk ? [await packedDisk(directory, diskOf(layout, snapshot))] : [];
  // That of a snapshot may have the configuration of the pool. No import reads it.
  const description = snapshot !== undefined && layout.files !== 'custom' ? ['backup.yaml'] : [];
  const without = [...(layout.hasDisk ? [DISK_FILE] : []), ...description];
  return layout.files === undefined ? disk : [...disk, { path: directory, name, without }];
}

async function packedDisk(directory: string, name: string): Promise<BackedUpTree> {
  const path = await requireDisk(directory);
  // A file is spelled so that leaving it out of the tree does not leave it out altogether.
  return path === join(directory, DISK_FILE) ? { path: `${directory}/./${DISK_FILE}`, name } : { path, name, isDevice: true };
}

/** Unpacks the volume or one of its snapshots into an empty directory. @throws Fault as `unpackBackupTree` */
export async function unpackParts(
  file: string,
  layout: BackupLayout,
  snapshot: string | undefined,
  { directory, disk, keepsNode }: { readonly directory: string; readonly disk: VolumeDisk; readonly keepsNode?: KeepsNode | undefined },
  signal: AbortSignal,
): Promise<void> {
  const { files, hasDisk } = layout;
  if (files !== undefined) await unpackBackupTree(file, treeOf(layout, snapshot), directory, { area: files, keepsNode, signal });
  if (hasDisk) await unpackBackupDisk(file, diskOf(layout, snapshot), disk, { signal });
}
