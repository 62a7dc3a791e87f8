import { join } from 'node:path';
import { Fault, faultFrom, invalid, messageOf } from '@incus/base/fault.js';
import { WRITES_TREES } from '../../host/programs/confinement.js';
import { start, type RunningProcess } from '../../host/programs/process.js';
import { fileDisk, type VolumeDisk } from '../../disk/disk-file.js';
import { ArchivePolicy, type ArchiveArea, PACKED_DISK, type UnpackLimits } from '../archive/archive-policy.js';
import { GatheringWriter, openArchive } from '../archive/archive-stream.js';
import { detectPacking } from '../archive/compression.js';
import { unpackDisk } from '../disks/disk-image.js';
import { encodeEntry, endOfArchive, padding, type TarEntry } from '../archive/tar-format.js';
import { TarReader } from '../archive/tar-reader.js';
import { ifPresent } from '../../host/files/if-present.js';
import { chmod, lstat, mkdir, rm, stat, statfs } from '../../host/lanes/files.js';

/** Where an unpacked image comes from: the files in INCUS_DIR/images. */
export interface ImageArchives {
  /** Unified archive, or the metadata of a split image. */
  readonly metadataPath: string;
  readonly rootfsPath: string | undefined;
}

export interface UnpackOptions {
  readonly limits?: UnpackLimits;
  /** Called now and then with packed bytes read of packed bytes there are, over all files of the image. */
  readonly onProgress?: (readBytes: number, totalBytes: number) => void;
  /** Where the disk of a VM goes. */
  readonly disk?: VolumeDisk;
  readonly signal?: AbortSignal;
}

/** Far above any honest image; a pool with less space fails earlier. */
const DEFAULT_LIMITS: UnpackLimits = { bytesMax: 1024 ** 4, entriesMax: 50_000_000 };
const SAID_BYTES_MAX = 2000;

/**
 * Unpacks an image into `directory`, which must exist and be empty: `metadata.yaml`, `templates/`, and `rootfs/` or, for a VM,
 * its disk `root.img`.
 *
 * The archive is hostile. It is read and checked here, entry by entry ({@link ArchivePolicy}), and what passes is written
 * again for GNU tar, which does the unpacking: it knows owners, attributes and holes, and sees nothing but headers that
 * we made. So no two parsers can disagree about what a name is. On failure the directory is left half-full: the caller
 * removes it.
 *
 * @throws Fault `invalid` for hostile or damaged archives, `internal` when the host fails
 */
export async function unpackImage(image: ImageArchives, directory: string, options: UnpackOptions = {}): Promise<void> {
  const policy = new ArchivePolicy(options.limits ?? DEFAULT_LIMITS);
  const total = (await packedBytes(image.metadataPath)) + (image.rootfsPath === undefined ? 0 : await packedBytes(image.rootfsPath));
  const before = await packedBytes(image.metadataPath);
  const rootfs = join(directory, 'rootfs');
  await unpackArchive(image.metadataPath, directory, 'volume', policy, {
    ...options,
    onProgress: (read) => options.onProgress?.(read, total),
  });
  const packedDisk = await diskOf(image, directory);
  if (packedDisk !== undefined) {
    const diskBytes = image.rootfsPath === undefined ? 0 : total - before;
    const onProgress = (share: number): void => options.onProgress?.(before + Math.floor(share * diskBytes), total);
    await unpackDisk(packedDisk, options.disk ?? fileDisk(directory), { ...options, onProgress });
    await rm(join(directory, PACKED_DISK), { force: true });
    return;
  }
  if (image.rootfsPath !== undefined) {
    await makeRootfs(rootfs);
    const onProgress = (read: number): void => options.onProgress?.(before + read, total);
    await unpackArchive(image.rootfsPath, rootfs, 'rootfs', policy, { ...options, onProgress });
  }
  const found = await ifPresent(lstat(rootfs));
  if (found?.isDirectory() !== true) throw invalid('Image is missing a rootfs');
}

/** Of an image of a VM: the file with its disk. @param directory Where the metadata was unpacked */
async function diskOf({ rootfsPath }: ImageArchives, directory: string): Promise<string | undefined> {
  if (rootfsPath !== undefined) return (await detectPacking(rootfsPath)).content === 'disk' ? rootfsPath : undefined;
  const unified = join(directory, PACKED_DISK);
  return (await ifPresent(lstat(unified))) === undefined ? undefined : unified;
}

async function packedBytes(file: string): Promise<number> {
  return (await stat(file)).size;
}

/** The metadata archive of a split image may already have brought one. */
async function makeRootfs(path: string): Promise<void> {
  try {
    await mkdir(path);
    await chmod(path, 0o755);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error;
  }
}

interface ArchiveOptions {
  /** See {@link TarReader}. */
  readonly isBackup?: boolean;
  /** Default: {@link openArchive}. */
  readonly open?: typeof openArchive;
  /** The entry under the name it has in the area; undefined: it belongs to something else. */
  readonly select?: (entry: TarEntry) => TarEntry | undefined;
  readonly onProgress: (readBytes: number) => void;
  readonly signal?: AbortSignal;
  /** Gets the content of files, one after the other. Undefined: they are written into the directory. */
  readonly take?: (content: AsyncIterable<Buffer>) => Promise<void>;
  /** Gets the content of each file that is stored without holes. GNU tar does not see these files. */
  readonly takePlain?: (content: AsyncIterable<Buffer>) => Promise<void>;
}

/** Unpacks an archive, or what is selected of it, into a directory. See {@link unpackImage}. */
export async function unpackArchive(
  file: string,
  directory: string,
  area: ArchiveArea,
  policy: ArchivePolicy,
  options: ArchiveOptions,
): Promise<void> {
  options.signal?.throwIfAborted();
  const archive = await (options.open ?? openArchive)(file);
  let tar: RunningProcess;
  try {
    tar = await startTar(directory, options.take !== undefined);
  } catch (error) {
    archive.close();
    throw error;
  }
  const said = lastWords(tar);
  const taking = options.take?.(tar.stdout as AsyncIterable<Buffer>) ?? resumed(tar);
  let refusal: unknown;
  taking.catch((error: unknown) => {
    refusal = error;
    tar.kill('SIGKILL');
  });
  const stop = (): void => {
    archive.close();
    tar.kill('SIGKILL');
  };
  options.signal?.addEventListener('abort', stop, { once: true });
  try {
    const admit = (entry: TarEntry): readonly TarEntry[] => {
      const selected = options.select === undefined ? entry : options.select(entry);
      return selected === undefined ? [] : policy.admit(selected, area);
    };
    await refilter(
      new TarReader(archive.tar, options.isBackup),
      tar,
      admit,
      () => options.onProgress(archive.packedBytesRead()),
      options.takePlain,
    );
    await archive.finish();
    await settled(tar, said);
    await taking;
    options.onProgress(archive.packedBytesRead());
  } catch (error) {
    // Our own verdict on the archive is the cause; that the programs around it then fail is only the echo.
    stop();
    const status = await tar.exited;
    options.signal?.throwIfAborted();
    const cause = refusal ?? error;
    throw cause instanceof Fault ? cause : await explain(cause, directory, said(), status);
  } finally {
    options.signal?.removeEventListener('abort', stop);
    archive.close();
  }
}

/** Options as stock Incus', spelled out; LC_ALL: names are bytes, not to be converted. */
function startTar(directory: string, isStream: boolean): Promise<RunningProcess> {
  const asRoot = process.getuid?.() === 0;
  const owner = asRoot ? ['--same-owner', '--numeric-owner'] : ['--no-same-owner'];
  const argv = ['tar', '--extract', '--file=-', `--directory=${directory}`, '--preserve-permissions', ...owner] as const;
  const env = { PATH: process.env['PATH'] ?? '/usr/sbin:/usr/bin:/sbin:/bin', LC_ALL: 'C' };
  if (isStream) return start(['tar', '--extract', '--file=-', '--to-stdout'], { env, confinement: { user: 'reader' } });
  return start([...argv, '--xattrs', '--xattrs-include=*', '--warning=no-timestamp', '--warning=no-xattr-write'] as [string, ...string[]], {
    env,
    confinement: { user: 'root', capabilities: WRITES_TREES, writes: [directory] },
  });
}

const resumed = async ({ stdout }: RunningProcess): Promise<void> => void stdout.resume();

function lastWords(program: RunningProcess): () => string {
  let said = '';
  program.stderr.on('data', (chunk: Buffer) => {
    if (said.length < SAID_BYTES_MAX) said += chunk.toString('utf8');
  });
  return () => said.trim().slice(0, SAID_BYTES_MAX);
}

/** Judges and rewrites the whole archive. The data of files goes through untouched. */
async function refilter(
  reader: TarReader,
  tar: RunningProcess,
  admit: (entry: TarEntry) => readonly TarEntry[],
  progressed: () => void,
  takePlain: ArchiveOptions['takePlain'],
): Promise<void> {
  const writer = new GatheringWriter(tar.stdin);
  for (let entry = await reader.next(); entry !== undefined; entry = await reader.next()) {
    const admitted = admit(entry);
    if (takePlain !== undefined && admitted.length > 0 && entry.kind === 'file' && entry.sparse === undefined) {
      await takePlain(reader.body());
      continue;
    }
    for (const one of admitted) await writer.write(encodeEntry(one));
    if (admitted.length === 0) continue;
    for (let chunk = await reader.readBody(); chunk.length > 0; chunk = await reader.readBody()) await writer.write(chunk);
    await writer.write(padding(entry.storedBytes));
    progressed();
  }
  await writer.write(endOfArchive());
  await writer.end();
}

async function settled(tar: RunningProcess, said: () => string): Promise<void> {
  const status = await tar.exited;
  if (status !== 0) throw new Error(said() || `tar: exit status ${status}`);
}

/** The second is how tar tells of a write that ended where the room did; btrfs has blocks left then. */
const NO_SPACE = /No space left on device|Wrote only \d+ of \d+ bytes/;

/** tar is gone before its time: out of space is the usual reason and gets stock Incus' words. */
async function explain(error: unknown, directory: string, said: string, status: number): Promise<Fault> {
  const space = await ifPresent(statfs(directory));
  if ((space !== undefined && space.bfree < 10) || NO_SPACE.test(said)) {
    return new Fault('internal', 'Unable to unpack image, run out of disk space', { said }, { cause: error });
  }
  if (said === '') return faultFrom('Unpack failed', error);
  return new Fault('internal', `Unpack failed: ${said}`, { status, cause: messageOf(error) }, { cause: error });
}
