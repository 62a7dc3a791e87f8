import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { quote } from '@incus/api/values/go-text.js';
import type { ImageMetadata } from '@incus/api/images/image-metadata.js';
import { Fault, invalid } from '@incus/base/fault.js';
import { formatYaml } from '@incus/base/yaml-text.js';
import { type Confinement, READS_TREES } from '../../host/programs/confinement.js';
import { type RunningProcess, start } from '../../host/programs/process.js';
import { diskBytesIn, holdsDisk, requireDisk } from '../../disk/disk-file.js';
import { PACKED_DISK, RUNTIME_CONFIG } from '../archive/archive-policy.js';
import { packDisk } from '../disks/disk-image.js';
import { gzip } from '../archive/gzip.js';
import { ifPresent } from '../../host/files/if-present.js';
import { createReadStream, createWriteStream } from '../../host/lanes/streams.js';
import { lstat, mkdtemp, rm, statfs, utimes, writeFile } from '../../host/lanes/files.js';

/** A volume to be made into an image. */
export interface PackRequest {
  /**
   * Directory of the volume: `rootfs`, or the disk of a VM, and `templates` where it has some. Its `metadata.yaml` is
   * replaced.
   */
  readonly volumePath: string;
  readonly metadata: ImageMetadata;
  /** As in `images.compression_algorithm`. See {@link compressionError}. */
  readonly compression: string;
  /** The image file to write. On failure it may be there in part: the caller removes it. */
  readonly target: string;
  /** Called with every chunk: bytes of the volume packed so far, before compression. */
  readonly onProgress?: (packedBytes: number) => void;
  readonly signal?: AbortSignal;
}

export interface PackedImage {
  /** SHA-256 of the file. */
  readonly fingerprint: string;
  readonly sizeBytes: number;
}

/** A disk with less room counts as full. */
const FULL_BYTES = 1024 * 1024;
const SAID_BYTES_MAX = 2000;
/** Exit status of a program that we ended because a different program failed: 128 + SIGKILL. */
const KILLED = 137;

/** Programs that pack a stream and whose result we recognise when we unpack it again. */
const COMPRESSORS = new Set(['bzip2', 'gzip', 'lz4', 'lzma', 'pbzip2', 'pigz', 'xz', 'zstd']);
/** Levels and threads. Anything that names a file is refused: the program runs as root with a client's words. */
const COMPRESSOR_OPTION =
  /^(-[0-9]{1,2}|-e|-T[0-9]{1,3}|--(best|fast|extreme|rsyncable|ultra|adapt|long(=[0-9]{1,2})?|threads=[0-9]{1,3}))$/;

type Compression =
  | { readonly kind: 'none' }
  | { readonly kind: 'squashfs' }
  /** Without a program: on all CPUs, and by a library that takes two thirds of its time. */
  | { readonly kind: 'gzip'; readonly level: number }
  | { readonly kind: 'program'; readonly argv: readonly [string, ...string[]] };

/** What is wrong with a compression command line such as `zstd -19`, or undefined. */
export function compressionError(commandLine: string): string | undefined {
  const [program = '', ...options] = wordsOf(commandLine);
  if (program === 'none' || program === 'squashfs') return options.length === 0 ? undefined : `Options are not supported for ${program}`;
  if (!COMPRESSORS.has(program)) return `Compression algorithm ${quote(program)} isn't currently supported`;
  const unknown = options.find((option) => !COMPRESSOR_OPTION.test(option));
  return unknown === undefined ? undefined : `Unsupported option for ${program}: ${unknown}`;
}

const wordsOf = (commandLine: string): string[] => commandLine.split(' ').filter((word) => word !== '');

function parseCompression(commandLine: string): Compression {
  const problem = compressionError(commandLine);
  if (problem !== undefined) throw invalid(problem);
  const [program = '', ...options] = wordsOf(commandLine);
  if (program === 'none' || program === 'squashfs') return { kind: program };
  const [level = '-6', ...others] = options;
  if (program === 'gzip' && others.length === 0 && /^-[1-9]$/.test(level)) return { kind: 'gzip', level: Number(level.slice(1)) };
  // gzip would put the time into the file; without it the same tree packs to the same bytes.
  const steady = program === 'gzip' || program === 'pigz' ? ['-n'] : [];
  return { kind: 'program', argv: [program, '-c', ...options, ...steady] };
}

/**
 * Packs a volume as it lies on disk, metadata first. GNU tar does the walking: it follows no link and knows attributes,
 * ACLs and hard links. Sockets are left out, as everywhere.
 *
 * @throws Fault `invalid` for an unusable compression, `internal` when a program fails
 */
export function packImage(request: PackRequest): Promise<PackedImage> {
  return withMetadata(request, async (metadata, scratch) => {
    const disk = (await holdsDisk(request.volumePath)) ? [PACKED_DISK] : [];
    // The archive is compressed as a whole.
    if (disk.length > 0) await packDiskOf({ ...request, compression: 'none' }, join(scratch, PACKED_DISK));
    const sources = [...metadata, ...disk, ...inFolder(request.volumePath, await treesOf(request.volumePath))];
    return through(await startTar(sources, '%d'), parseCompression(request.compression), request, HASHED);
  });
}

/**
 * As {@link packImage}, as two files: metadata and templates, which are packed with gzip where the root file system is a
 * squashfs, and the root file system.
 * @returns The fingerprint of both, one after the other.
 */
export function packSplitImage(request: PackRequest & { readonly rootfsTarget: string }): Promise<PackedImage> {
  const { volumePath, target, rootfsTarget, signal } = request;
  const compression = parseCompression(request.compression);
  return withMetadata(request, async (metadata) => {
    const templates = (await treesOf(volumePath)).filter((tree) => tree !== 'rootfs');
    const first = startTar([...metadata, ...inFolder(volumePath, templates)], '%d');
    const light = compression.kind === 'squashfs' ? parseCompression('gzip') : compression;
    await through(await first, light, { target, ...(signal === undefined ? {} : { signal }) }, writtenTo(undefined));
    if (await holdsDisk(volumePath)) await packDiskOf(request, rootfsTarget);
    else {
      const second = await startTar([`--directory=${join(volumePath, 'rootfs')}`, '.'], '%d');
      await through(second, compression, { ...request, target: rootfsTarget }, writtenTo(undefined));
    }
    return hashOf(target, rootfsTarget);
  });
}

/** @param pack Gets what names the metadata file to tar. */
async function withMetadata<T>(request: PackRequest, pack: (sources: readonly string[], scratch: string) => Promise<T>): Promise<T> {
  const { metadata, target } = request;
  const scratch = await mkdtemp(`${target}.meta-`);
  try {
    await writeFile(join(scratch, 'metadata.yaml'), imageMetadataYaml(metadata), { mode: 0o644 });
    await utimes(join(scratch, 'metadata.yaml'), metadata.creation_date, metadata.creation_date);
    return await pack([`--directory=${scratch}`, 'metadata.yaml'], scratch);
  } finally {
    await rm(scratch, { recursive: true, force: true });
  }
}

/** A tar on its way into a file. */
export interface PackFlow extends Pick<PackRequest, 'compression' | 'target' | 'signal' | 'onProgress'> {
  /** Entries of the archive that come before those of tar. */
  readonly before?: () => AsyncIterable<Buffer>;
  /** Takes the archive instead of `target`, which only squashfs then needs. The chunks also end if packing fails. */
  readonly sink?: ((chunks: AsyncIterable<Buffer>, signal?: AbortSignal) => Promise<void>) | undefined;
}

/**
 * Packs the files that these GNU tar arguments name. The trees may change while they are read.
 *
 * @param flow Here `onProgress` counts what was written to the file, after compression.
 * @throws Fault `invalid` for an unusable compression, `internal` when a program fails
 */
export async function packTar(sources: readonly string[], flow: PackFlow): Promise<void> {
  const { onProgress, sink, ...silent } = flow;
  const compression = parseCompression(flow.compression);
  // The arguments may rename entries, but the names of extended headers would still reveal the host's paths.
  const tar = await startTar(sources, '.');
  // tar's word for files that differ from what it first saw.
  await through(
    { ...tar, tolerated: 1 },
    compression,
    silent,
    sink === undefined ? writtenTo(onProgress) : passedTo((chunks) => sink(chunks, flow.signal), onProgress),
  );
}

/** `metadata.yaml` of an image, in Incus' order. YAML 1.1, so that `yes` as text stays text for every reader. */
export function imageMetadataYaml(metadata: ImageMetadata): string {
  const { architecture, creation_date, expiry_date, properties, templates } = metadata;
  return formatYaml({ architecture, creation_date, expiry_date, properties, templates });
}

async function treesOf(volumePath: string): Promise<string[]> {
  const templates = await ifPresent(lstat(join(volumePath, 'templates')));
  // It comes before the root file system, so that a reader need not go through that.
  const config = (await ifPresent(lstat(join(volumePath, RUNTIME_CONFIG))))?.isFile() === true ? [RUNTIME_CONFIG] : [];
  const rootfs = (await holdsDisk(volumePath)) ? [] : [...config, 'rootfs'];
  return templates?.isDirectory() === true ? [...rootfs, 'templates'] : rootfs;
}

/** tar fails on a directory that no name follows, and many images have no templates. */
const inFolder = (folder: string, names: readonly string[]): string[] => (names.length === 0 ? [] : [`--directory=${folder}`, ...names]);

async function packDiskOf({ volumePath, compression, onProgress, signal }: PackRequest, target: string): Promise<void> {
  const bytes = await diskBytesIn(volumePath);
  await packDisk(await requireDisk(volumePath), target, {
    isCompressed: parseCompression(compression).kind !== 'none',
    onProgress: (share) => onProgress?.(Math.floor(share * bytes)),
    ...(signal === undefined ? {} : { signal }),
  });
}

/** A running program and its messages. */
interface Stage {
  readonly name: string;
  readonly program: RunningProcess;
  readonly said: () => string;
  /** Exit status that is no failure, besides 0. */
  readonly tolerated?: number;
}

async function startStage(argv: readonly [string, ...string[]], confinement: Confinement): Promise<Stage> {
  const program = await start(argv, { confinement, env: { PATH: process.env['PATH'] ?? '/usr/sbin:/usr/bin:/sbin:/bin', LC_ALL: 'C' } });
  let said = '';
  program.stderr.on('data', (chunk: Buffer) => {
    if (said.length < SAID_BYTES_MAX) said += chunk.toString('utf8');
  });
  return { name: argv[0], program, said: () => said.trim().slice(0, SAID_BYTES_MAX) };
}

/** @param headerFolder Where extended headers pretend to be; `%d` is the directory of the file they are about. */
function startTar(sources: readonly string[], headerFolder: string): Promise<Stage> {
  // pax, for attributes and long names. Times of access and change and the process id, which tar would add to the headers,
  // say nothing about the volume.
  const format = [
    '--format=posix',
    `--pax-option=exthdr.name=${headerFolder}/PaxHeaders/%f,delete=atime,delete=ctime`,
    '--numeric-owner',
    '--sparse',
    '--xattrs',
    '--xattrs-include=*',
  ];
  const reads = sources.map((word) => word.replace(/^--directory=/, '')).filter((word) => word.startsWith('/'));
  const confinement = { user: 'root', capabilities: READS_TREES, reads } as const;
  return startStage(['tar', '--create', '--file=-', ...format, '--warning=no-file-ignored', ...sources], confinement);
}

async function startSquashfs(target: string): Promise<Stage> {
  await writeFile(target, '', { flag: 'a', mode: 0o644 });
  const confinement = { user: 'root', writes: [target] } as const;
  return startStage(['tar2sqfs', '--no-skip', '--force', '--compressor', 'xz', target], confinement);
}

/** Where the packed bytes go, and what is known when they are there. */
interface Sink<T> {
  readonly write: (source: AsyncIterable<Buffer>, target: string) => Promise<T>;
  /** For a packer that writes the file itself. */
  readonly found: (target: string) => Promise<T>;
}

async function through<T>(tar: Stage, compression: Compression, request: Omit<PackFlow, 'compression'>, sink: Sink<T>): Promise<T> {
  const stages = [tar];
  const stop = (): void => {
    for (const { program } of stages) {
      program.kill('SIGKILL');
      // Unread output would keep the program's exit from being reported.
      program.stdout.destroy();
    }
  };
  request.signal?.addEventListener('abort', stop, { once: true });
  try {
    request.signal?.throwIfAborted();
    tar.program.stdin.end();
    // The program may exit before its output is read. Node keeps that output only for this kind of listener.
    tar.program.stdout.on('readable', () => undefined);
    const volume = counted(inTurn(request.before?.(), tar.program.stdout as AsyncIterable<Buffer>), request);
    if (compression.kind === 'none' || compression.kind === 'gzip') {
      const packed = sink.write(compression.kind === 'none' ? volume : gzip(volume, compression.level), request.target);
      await finish([packed], stages, stop);
      return await packed;
    }
    const packer = await (compression.kind === 'program'
      ? startStage(compression.argv, { user: 'reader' })
      : startSquashfs(request.target));
    stages.push(packer);
    const feeding = pipeline(volume, packer.program.stdin);
    if (compression.kind === 'program') {
      const packed = sink.write(packer.program.stdout as AsyncIterable<Buffer>, request.target);
      await finish([feeding, packed], stages, stop);
      return await packed;
    }
    packer.program.stdout.resume();
    await finish([feeding], stages, stop).catch(async (error: unknown) => {
      // tar2sqfs reports a full disk as "I/O error".
      const { bavail, bsize } = await statfs(request.target);
      throw bavail * bsize < FULL_BYTES
        ? new Fault('internal', 'Failed to pack the image: no space left on device', {}, { cause: error })
        : error;
    });
    return await sink.found(request.target);
  } finally {
    request.signal?.removeEventListener('abort', stop);
    stop();
    request.signal?.throwIfAborted();
  }
}

/** What a stream reports when its other end has failed. */
const ECHOES: ReadonlySet<unknown> = new Set(['EPIPE', 'ECONNRESET', 'ERR_STREAM_PREMATURE_CLOSE', 'ERR_STREAM_DESTROYED']);

/** Resolves when everything went well. One failure breaks all streams and programs, so this looks for the cause. */
async function finish(flows: readonly Promise<unknown>[], stages: readonly Stage[], stop: () => void): Promise<void> {
  const errors: unknown[] = [];
  const record = (error: unknown): void => {
    errors.push(error);
    stop();
  };
  await Promise.all(flows.map((flow) => flow.catch(record)));
  const failures: string[] = [];
  for (const stage of stages) {
    const status = await stage.program.exited;
    const wasKilled = errors.length > 0 && status === KILLED;
    if (status !== 0 && status !== stage.tolerated && !wasKilled)
      failures.push(`${stage.name}: ${stage.said() || `exit status ${status}`}`);
  }
  const cause = errors.find((error) => !ECHOES.has((error as NodeJS.ErrnoException | undefined)?.code));
  if (cause === undefined && failures.length > 0) throw new Fault('internal', `Failed to pack the image: ${failures.reverse().join('; ')}`);
  if (errors.length > 0) throw cause ?? errors[0];
}

async function* inTurn(...sources: readonly (AsyncIterable<Buffer> | undefined)[]): AsyncGenerator<Buffer> {
  for (const source of sources) if (source !== undefined) yield* source;
}

/** Tells how much of the volume went by. */
async function* counted(volume: AsyncIterable<Buffer>, request: Pick<PackFlow, 'onProgress'>): AsyncGenerator<Buffer> {
  let packedBytes = 0;
  for await (const chunk of volume) {
    packedBytes += chunk.length;
    request.onProgress?.(packedBytes);
    yield chunk;
  }
}

async function hashInto(source: AsyncIterable<Buffer>, target: string): Promise<PackedImage> {
  const hash = createHash('sha256');
  let sizeBytes = 0;
  const hashed = async function* (chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
    for await (const chunk of chunks) {
      hash.update(chunk);
      sizeBytes += chunk.length;
      yield chunk;
    }
  };
  await pipeline(source, hashed, createWriteStream(target, { mode: 0o600 }));
  return { fingerprint: hash.digest('hex'), sizeBytes };
}

/** The hash of the files, concatenated. */
export async function hashOf(...files: readonly string[]): Promise<PackedImage> {
  const hash = createHash('sha256');
  let sizeBytes = 0;
  for (const file of files) {
    for await (const chunk of createReadStream(file)) hash.update(chunk as Buffer);
    sizeBytes += (await lstat(file)).size;
  }
  return { fingerprint: hash.digest('hex'), sizeBytes };
}

/** tar2sqfs writes only to files, so the hash is taken from the file. */
const HASHED: Sink<PackedImage> = { write: hashInto, found: (target) => hashOf(target) };

const writtenTo = (onProgress: PackFlow['onProgress']): Sink<void> => ({
  write: (source, target) =>
    pipeline(onProgress === undefined ? source : counted(source, { onProgress }), createWriteStream(target, { mode: 0o600 })),
  found: () => Promise.resolve(),
});

function passedTo(sink: NonNullable<PackFlow['sink']>, onProgress: PackFlow['onProgress']): Sink<void> {
  const write = (source: AsyncIterable<Buffer>): Promise<void> => sink(onProgress === undefined ? source : counted(source, { onProgress }));
  return { write, found: (target) => write(createReadStream(target)) };
}
