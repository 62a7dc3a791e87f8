import { Fault } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { type BackupIndex, backupIndexYaml } from '@incus/drivers/documents/backup-index.js';
import { type BackupLayout, packedParts, unpackParts } from '@incus/drivers/image/backup/backup-layout.js';
import { type BackedUpTree, packBackup } from '@incus/drivers/image/backup/backup-pack.js';
import { unpackBackupStreams } from '@incus/drivers/image/backup/backup-unpack.js';
import type { Fill, VolumeRef } from '@incus/drivers/storage/contract/specs.js';
import type { StorageDriver } from '@incus/drivers/storage/driver.js';
import type { ReceiveRequest } from '@incus/drivers/storage/contract/backups.js';
import { requireNoChildren } from '@incus/drivers/storage/contract/volumes.js';
import { mkdir, mkdtemp, rm } from '@incus/drivers/host/lanes/files.js';
import type { Captures, PlacedVolume } from '../core/captures.js';
import type { UsablePool } from '../core/usable-pool.js';
import type { PackOrder } from './export-kind.js';

/** A volume that is packed, with what the archive says about it. */
export interface PackedVolume {
  readonly ref: VolumeRef;
  readonly layout: BackupLayout;
  readonly index: Omit<BackupIndex, 'backend' | 'pool' | 'optimized'> & { readonly snapshots: readonly string[] };
  /** `backup.yaml` in the volume; undefined: without. */
  readonly description: string | undefined;
  /** With dependent volumes the backup is never optimized. */
  readonly dependents?: readonly ArchivedVolume[];
  /** Runs `read` with the data of one instant. The streams of a driver are of one instant by themselves. */
  readonly atInstant: (read: (captures: Captures) => Promise<void>) => Promise<void>;
}

/** A volume whose directories and disks go into an archive. */
export interface ArchivedVolume extends PlacedVolume {
  readonly layout: BackupLayout;
  readonly snapshots: readonly string[];
}

/** Writes a backup: trees and disks, or streams of the pool's own driver. */
export async function packVolume({ driver, spec }: UsablePool, volume: PackedVolume, order: PackOrder): Promise<void> {
  const { ref, layout, description, dependents = [] } = volume;
  const { snapshots } = volume.index;
  const { compression, target, sink, notesDirectory, onProgress, signal } = order;
  await driver.volumes.activate(spec, ref);
  const canStream = snapshots.length === 0 || (await driver.transfers.canStreamSnapshots(spec, ref));
  const streams = order.optimized && canStream && dependents.length === 0 ? driver.backups : undefined;
  const index = backupIndexYaml(
    { ...volume.index, backend: driver.definition.name, pool: spec.name, optimized: streams !== undefined },
    streams?.hasHeader,
  );
  const archive = { index, compression, target, sink, notesDirectory, onProgress, signal };
  if (streams === undefined) {
    const all = [...dependents, { pool: { driver, spec }, ref, layout, snapshots }];
    for (const one of all) await requireNoChildren(one.pool, one.ref);
    return volume.atInstant(async (captures) => {
      const trees: BackedUpTree[] = [];
      for (const one of all) trees.push(...(await treesOf(one, captures.directoryOf(one))));
      await packBackup({ ...archive, config: description, trees });
    });
  }
  const folder = await mkdtemp(`${target}.streams-`);
  try {
    const extraFiles: Record<string, string> = description === undefined ? {} : { 'backup.yaml': description };
    const files = await streams.send(spec, ref, { snapshots, extraFiles, folder, signal });
    await packBackup({ ...archive, config: undefined, trees: files.map(({ name, path }) => ({ path, name: `backup/${name}` })) });
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

/** The directories and disks of an active volume and its snapshots, with their names in an archive. */
async function treesOf({ pool, ref, layout, snapshots }: ArchivedVolume, directory: string): Promise<BackedUpTree[]> {
  const { driver, spec } = pool;
  const trees: BackedUpTree[] = [];
  for (const snapshot of snapshots)
    trees.push(...(await packedParts(layout, await driver.snapshots.activate(spec, { ...ref, snapshot }), snapshot)));
  return [...trees, ...(await packedParts(layout, directory))];
}

/** What is unpacked. */
export interface ArrivedExport {
  readonly file: string;
  readonly layout: BackupLayout;
  readonly optimized: boolean;
  /** Oldest first. */
  readonly snapshots: readonly string[];
}

/** What makes the volume out of a backup. The caller removes what it made when a later step fails. */
export interface RestoredVolume {
  create(fill: Fill): Promise<void>;
  /** After {@link create}. */
  createSnapshot(name: string, fill: Fill): Promise<void>;
  /** Volume and snapshots at once, or nothing. */
  receive(request: ReceiveRequest): Promise<void>;
}

/** Reads a backup: the other side of {@link packVolume}. */
export async function unpackVolume(backup: ArrivedExport, volume: RestoredVolume, signal: AbortSignal): Promise<void> {
  const { file, layout, optimized, snapshots } = backup;
  if (!optimized) {
    const fill =
      (snapshot?: string): Fill =>
      (directory, disk, keepsNode) =>
        unpackParts(file, layout, snapshot, { directory, disk, keepsNode }, signal);
    await volume.create(fill());
    for (const name of snapshots) await volume.createSnapshot(name, fill(name));
    return;
  }
  const folder = `${file}.streams`;
  await mkdir(folder, { mode: 0o700 });
  try {
    await unpackBackupStreams(file, folder, signal, layout.top);
    await volume.receive({ snapshots, folder, signal });
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

/** @throws Fault for streams of a pool of another kind */
export function checkBackend(backup: { readonly optimized: boolean; readonly backend: string }, driver: StorageDriver): void {
  if (!backup.optimized || (backup.backend === driver.definition.name && driver.backups !== undefined)) return;
  const differs = `${quote(backup.backend)} differs from the target storage pool driver ${quote(driver.definition.name)}`;
  throw new Fault('internal', `Optimized backup storage driver ${differs}`);
}
