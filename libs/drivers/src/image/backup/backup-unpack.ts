import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { invalid } from '@incus/base/fault.js';
import { fillDisk, inOrder } from '../../disk/disk-content.js';
import type { VolumeDisk } from '../../disk/disk-file.js';
import type { KeepsNode } from '../archive/archive-policy.js';
import { unpackArchive } from '../packing/image-unpack.js';
import { type ArchiveArea, ArchivePolicy, normalName, type UnpackLimits } from '../archive/archive-policy.js';
import { openArchive } from '../archive/archive-stream.js';
import { readDocument } from '../../documents/read-document.js';
import {
  type BackedUpBucket,
  DESCRIPTION_BYTES_MAX,
  type ReadConfig,
  type ReadIndex,
  type ReadVolumeConfig,
} from '../../documents/backup-index.js';
import type { TarEntry } from '../archive/tar-format.js';
import { TarReader } from '../archive/tar-reader.js';
import { mkdir, open } from '../../host/lanes/files.js';

const INDEX = 'backup/index.yaml';
/** Where old backups have what newer ones have in their index. */
const VOLUME_CONFIGS: readonly string[] = ['backup/container/backup.yaml', 'backup/virtual-machine/backup.yaml'];

/** Whether a backup holds an instance or a custom volume. */
export type DescribedBackup = Omit<ReadIndex, 'config' | 'volumeConfig'> & { readonly config: ReadConfig };
export type DescribedVolumeBackup = Omit<ReadIndex, 'config' | 'volumeConfig'> & { readonly config: ReadVolumeConfig };

/** Reads the index of an instance backup, and nothing after it. @throws Fault `invalid` */
export async function readBackupIndex(file: string, signal?: AbortSignal): Promise<DescribedBackup> {
  const { index, config } = await readDescription(file, (read) => (read.index?.config ?? read.config) !== undefined, signal);
  const known = index.config ?? config;
  if (known === undefined) throw invalid('Backup file is missing required information');
  return { ...index, config: known };
}

/** As {@link readBackupIndex}, of a custom volume. */
export async function readVolumeBackupIndex(file: string, signal?: AbortSignal): Promise<DescribedVolumeBackup> {
  const { index } = await readDescription(file, () => true, signal);
  if (index.type !== 'custom') throw invalid('The backup is not of a custom volume');
  if (index.volumeConfig === undefined) throw invalid('Valid volume config not found in index');
  return { ...index, config: index.volumeConfig };
}

/** As {@link readBackupIndex}, of a bucket. */
export async function readBucketBackupIndex(file: string, signal: AbortSignal): Promise<BackedUpBucket> {
  const archive = await openArchive(file);
  const stop = (): void => archive.close();
  signal.addEventListener('abort', stop, { once: true });
  try {
    const reader = new TarReader(archive.tar);
    for (let entry = await reader.next(); entry !== undefined; entry = await reader.next())
      if (entry.kind === 'file' && normalName(entry.name) === INDEX)
        return await readDocument('bucketIndex', await reader.readWhole(DESCRIPTION_BYTES_MAX, INDEX));
    throw invalid(`Backup is missing at "${INDEX}"`);
  } finally {
    signal.removeEventListener('abort', stop);
    archive.close();
  }
}

interface Description {
  index: ReadIndex | undefined;
  /** Where old backups have it. */
  config: ReadConfig | undefined;
}

async function readDescription(
  file: string,
  isEnough: (read: Description) => boolean,
  signal: AbortSignal | undefined,
): Promise<Description & { index: ReadIndex }> {
  const archive = await openArchive(file);
  const stop = (): void => archive.close();
  signal?.addEventListener('abort', stop, { once: true });
  try {
    const reader = new TarReader(archive.tar);
    const read: Description = { index: undefined, config: undefined };
    while (read.index === undefined || !isEnough(read)) {
      const entry = await reader.next();
      if (entry === undefined) break;
      const name = normalName(entry.name);
      if (entry.kind !== 'file' || (name !== INDEX && !VOLUME_CONFIGS.includes(name))) continue;
      const file = await reader.readWhole(DESCRIPTION_BYTES_MAX, name);
      if (name === INDEX) read.index = await readDocument('backupIndex', file);
      else read.config = await readDocument('backupConfig', file);
    }
    signal?.throwIfAborted();
    if (read.index === undefined) throw invalid(`Backup is missing at "${INDEX}"`);
    return { ...read, index: read.index };
  } finally {
    signal?.removeEventListener('abort', stop);
    archive.close();
  }
}

export interface BackupUnpackOptions {
  /** What is unpacked: the volume of an instance, or a custom one. */
  readonly area?: ArchiveArea;
  readonly limits?: UnpackLimits;
  /** Undefined: device nodes are left out. */
  readonly keepsNode?: KeepsNode | undefined;
  /** Packed bytes read of this pass over the archive. */
  readonly onProgress?: (readBytes: number) => void;
  readonly signal?: AbortSignal;
}

const DEFAULT_LIMITS: UnpackLimits = { bytesMax: 1024 ** 4, entriesMax: 50_000_000 };

/**
 * Unpacks one tree of a backup into `directory`, which must exist and be empty, as hostile as an image: the same policy
 * decides what of it reaches the disk. So `backup.yaml` does not; what it says is in the index.
 *
 * @throws Fault `invalid` for hostile or damaged archives, `internal` when the host fails
 */
export async function unpackBackupTree(file: string, tree: string, directory: string, options: BackupUnpackOptions = {}): Promise<void> {
  let found = false;
  const select = (entry: TarEntry): TarEntry | undefined => {
    const name = below(tree, entry.name);
    if (name === undefined) return undefined;
    found = true;
    if (entry.kind !== 'hardlink') return { ...entry, name };
    const linkName = below(tree, entry.linkName);
    if (linkName === undefined) throw invalid(`Unsafe entry in the backup: ${JSON.stringify(name.slice(0, 200))} links out of its tree`);
    return { ...entry, name, linkName };
  };
  const policy = new ArchivePolicy(options.limits ?? DEFAULT_LIMITS, options.keepsNode);
  await unpackArchive(file, directory, options.area ?? 'volume', policy, {
    select,
    onProgress: (read) => options.onProgress?.(read),
    ...(options.signal === undefined ? {} : { signal: options.signal }),
  });
  if (!found) throw invalid(`Backup is missing "${tree}"`);
}

/** Unpacks a disk of a backup. @throws Fault `invalid` for damaged archives */
export async function unpackBackupDisk(file: string, entry: string, disk: VolumeDisk, options: BackupUnpackOptions = {}): Promise<void> {
  let found = false;
  let bytes = 0;
  const select = (one: TarEntry): TarEntry | undefined => {
    if (normalName(one.name) !== entry) return undefined;
    if (one.kind !== 'file' || found) throw invalid(`Unsafe entry in the backup: ${JSON.stringify(entry)} is not one file`);
    found = true;
    bytes = one.sparse?.realBytes ?? one.storedBytes;
    return { ...one, name: basename(disk.file ?? 'disk'), mode: 0o600, uid: 0, gid: 0, xattrs: new Map() };
  };
  await unpackArchive(
    file,
    disk.file === undefined ? tmpdir() : dirname(disk.file),
    'custom',
    new ArchivePolicy(options.limits ?? DEFAULT_LIMITS),
    {
      select,
      onProgress: (read) => options.onProgress?.(read),
      // Stock servers store a disk with all its zeros, which tar would write.
      takePlain: (content) => fillDisk(disk, inOrder(content), { bytesExpected: bytes, bytesMax: bytes }),
      ...(disk.file === undefined ? { take: (content) => writeDisk(disk, content, () => bytes) } : {}),
      ...(options.signal === undefined ? {} : { signal: options.signal }),
    },
  );
  if (!found) throw invalid(`Backup is missing "${entry}"`);
}

/** @param bytes What the disk holds: known when its content begins. */
async function writeDisk(disk: VolumeDisk, content: AsyncIterable<Buffer>, bytes: () => number): Promise<void> {
  const chunks = content[Symbol.asyncIterator]();
  const first = await chunks.next();
  if (first.done === true) return;
  const all = async function* (): AsyncGenerator<Buffer> {
    yield first.value;
    yield* { [Symbol.asyncIterator]: () => chunks };
  };
  await fillDisk(disk, inOrder(all()), { bytesExpected: bytes(), bytesMax: bytes() });
}

/** Streams of one backup, at most. */
const STREAMS_MAX = 20_000;

/**
 * Writes the files of a backup that holds streams (`backup/*.bin` and their header) into `directory`, under their names
 * without `backup/`. What is in them is for the driver to judge.
 *
 * @throws Fault `invalid` for hostile or damaged archives
 */
export async function unpackBackupStreams(file: string, directory: string, signal: AbortSignal, top = 'backup'): Promise<void> {
  const archive = await openArchive(file);
  const stop = (): void => archive.close();
  signal.addEventListener('abort', stop, { once: true });
  try {
    const reader = new TarReader(archive.tar);
    let count = 0;
    for (let entry = await reader.next(); entry !== undefined; entry = await reader.next()) {
      const name = below(top, entry.name);
      const isStream = name !== undefined && /^([^/]+|[^/]+\/[^/]+)\.bin$/.test(name);
      if (entry.kind !== 'file' || name === undefined || !(isStream || name === 'optimized_header.yaml')) continue;
      if (entry.sparse !== undefined || ++count > STREAMS_MAX) throw invalid('The streams of the backup are not as they should be');
      const target = join(directory, name);
      await mkdir(dirname(target), { recursive: true, mode: 0o700 });
      await writeBody(reader, target);
    }
    await archive.finish();
    signal.throwIfAborted();
  } finally {
    signal.removeEventListener('abort', stop);
    archive.close();
  }
}

async function writeBody(reader: TarReader, target: string): Promise<void> {
  const handle = await open(target, 'wx', 0o600);
  try {
    for (let chunk = await reader.readBody(); chunk.length > 0; chunk = await reader.readBody()) await handle.writeFile(chunk);
  } finally {
    await handle.close();
  }
}

/** The name inside of a tree; empty for the tree itself, undefined for what is elsewhere. @throws Fault `invalid` */
function below(tree: string, name: string): string | undefined {
  const normal = normalName(name);
  if (normal === tree) return '';
  return normal.startsWith(`${tree}/`) ? normal.slice(tree.length + 1) : undefined;
}
