import { basename, dirname, join } from 'node:path';
import { allPieces } from '../../disk/disk-content.js';
import { bytesOfDisk } from '../../disk/disk-file.js';
import { type PackFlow, packTar } from '../packing/image-pack.js';
import { encodeEntry, padding } from '../archive/tar-format.js';
import { mkdtemp, open, rm, writeFile } from '../../host/lanes/files.js';

/** A tree that goes into a backup. */
export interface BackedUpTree {
  /** Absolute. */
  readonly path: string;
  /** What it is called in the archive, such as `backup/container`. */
  readonly name: string;
  /** Names of files in it that are left out. */
  readonly without?: readonly string[];
  /** A disk that is a device: its content goes into the archive, as a file. */
  readonly isDevice?: boolean;
}

export interface BackupPackRequest {
  readonly index: string;
  /** Becomes `backup.yaml` in the last tree, in place of one that is there. Undefined: the trees are files of streams. */
  readonly config: string | undefined;
  /** Snapshots, oldest first, and the volume itself at the end: the order in which they are unpacked. */
  readonly trees: readonly BackedUpTree[];
  /** As in `backups.compression_algorithm`. */
  readonly compression: string;
  /** The file to write. On failure it may be there in part: the caller removes it. */
  readonly target: string;
  readonly sink?: PackFlow['sink'];
  /** Holds `index.yaml` and `backup.yaml` while tar runs. Default: the directory of `target`. */
  readonly notesDirectory?: string | undefined;
  /** Called with every chunk: bytes written to the file so far, except for squashfs. */
  readonly onProgress?: (writtenBytes: number) => void;
  readonly signal?: AbortSignal;
}

/**
 * Packs an instance as Incus' backups are: `backup/index.yaml` first, then the trees. One GNU tar does the walking
 * and gives everything its name, hard links included; it follows no link and knows attributes and holes. A file that a
 * running instance changes or removes during the backup is packed as it was found, or left out; what cannot be read is an error.
 *
 * @throws Fault `invalid` for an unusable compression, `internal` when a program fails
 */
export async function packBackup(request: BackupPackRequest): Promise<void> {
  const { target, notesDirectory = dirname(target) } = request;
  const scratch = await mkdtemp(join(notesDirectory, `${basename(target)}.index-`));
  try {
    await writeFile(join(scratch, 'index.yaml'), request.index, { mode: 0o644 });
    if (request.config !== undefined) await writeFile(join(scratch, 'backup.yaml'), request.config, { mode: 0o400 });
    const devices = request.trees.filter(({ isDevice }) => isDevice === true);
    const trees = request.trees.filter((tree) => !devices.includes(tree));
    const index = devices.length === 0 ? [{ path: join(scratch, 'index.yaml'), name: 'backup/index.yaml' }] : [];
    await packTar(tarArguments(scratch, [...index, ...trees], request.config !== undefined), {
      ...request,
      ...(devices.length === 0 ? {} : { before: () => diskEntries(request.index, devices) }),
    });
  } finally {
    await rm(scratch, { recursive: true, force: true });
  }
}

/** tar would note that there is a device. */
async function* diskEntries(index: string, disks: readonly BackedUpTree[]): AsyncGenerator<Buffer> {
  const body = Buffer.from(index);
  yield Buffer.concat([entryOf('backup/index.yaml', body.length), body, padding(body.length)]);
  for (const { path, name } of disks) {
    const bytes = await bytesOfDisk(path);
    yield entryOf(name, bytes);
    const handle = await open(path, 'r');
    try {
      for await (const { data } of allPieces(handle, 0, bytes)) yield data;
    } finally {
      await handle.close();
    }
    yield padding(bytes);
  }
}

const entryOf = (name: string, storedBytes: number): Buffer =>
  encodeEntry({
    ...{ kind: 'file', name, linkName: '', mode: 0o600, uid: 0, gid: 0, mtime: '0', storedBytes },
    ...{ deviceMajor: 0, deviceMinor: 0, xattrs: new Map(), sparse: undefined },
  });

function tarArguments(scratch: string, trees: readonly BackedUpTree[], hasConfig: boolean): string[] {
  const volume = hasConfig ? trees.at(-1) : undefined;
  const leftOut = trees.flatMap(({ path, without = [] }) => without.map((file) => join(path, file)));
  if (volume !== undefined) leftOut.push(join(volume.path, 'backup.yaml'));
  const own = volume === undefined ? [] : [{ path: join(scratch, 'backup.yaml'), name: `${volume.name}/backup.yaml` }];
  const all = [...trees, ...own];
  // The tree of a name comes after the tree itself: tar would make the directory once more, with attributes of its own.
  return [
    // With leading slashes kept, every name starts with the place of its tree, and gets its new beginning by that.
    '--absolute-names',
    // The longest first: one path may be the beginning of another, and a name that was transformed matches no more.
    ...all
      .toSorted((a, b) => b.path.length - a.path.length)
      .map(({ path, name }) => `--transform=flags=rSh;s,^${escaped(path)},${name.replaceAll(/[\\&,]/g, String.raw`\$&`)},`),
    '--anchored',
    '--no-wildcards',
    ...leftOut.map((path) => `--exclude=${path}`),
    '--warning=no-file-changed',
    '--warning=no-file-removed',
    '--warning=no-file-shrank',
    // Otherwise tar refuses when disks are all that there is.
    ...(all.length === 0 ? ['--files-from=/dev/null'] : []),
    '--',
    ...all.map(({ path }) => path),
  ];
}

/** As a basic regular expression, in which only these mean something. */
const escaped = (path: string): string => path.replaceAll(/[\\.[\]*^$,]/g, String.raw`\$&`);
