import { dirname, join } from 'node:path';
import { Fault, invalid } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import { TRANSFER } from '../../host/programs/process.js';
import { run, runOk } from '../programs/programs.js';
import type { ContentCheck } from '../layout/content-check.js';
import type { PoolSpec, VolumeRef, VolumeSpec } from '../contract/specs.js';
import { writingOnlyIn } from '../transport/enclosure.js';
import type { Command } from '../transport/stream-programs.js';
import { isDisk } from '../layout/volume-content.js';
import type { ReceiveRequest, SendRequest, StreamFile } from '../contract/backups.js';
import { closeVolume, snapshotPath, snapshotsPath, stagingPath, TRASH, volumePath } from '../layout/volume-layout.js';
import { chmod, mkdir, readdir, readFile, rename, rm, rmdir, writeFile } from '../../host/lanes/files.js';
import { headerYaml, parseHeader, streamFileName, type StreamedSubvolume } from './stream-header.js';
import {
  clearPlace,
  copySubvolume,
  createSubvolume,
  isReadOnly,
  isSubvolume,
  nestedSubvolumes,
  removeSubvolume,
  setReadOnly,
  snapshotSubvolume,
} from './subvolumes.js';

const HEADER = 'optimized_header.yaml';

/** Writes a volume with its snapshots as send streams, each but the first as the difference to the one before. */
export async function sendStreams(pool: PoolSpec, volume: VolumeRef, request: SendRequest): Promise<readonly StreamFile[]> {
  const { folder, signal } = request;
  const staging = stagingPath(pool.path, 'send');
  await mkdir(staging, { mode: 0o700 });
  try {
    const header: StreamedSubvolume[] = [];
    const files: StreamFile[] = [];
    let parent: string | undefined;
    for (const [index, snapshot] of [...request.snapshots, ''].entries()) {
      const source = snapshot === '' ? volumePath(pool, volume) : snapshotPath(pool, { ...volume, snapshot });
      const copy = join(staging, String(index));
      const subvolumes = await freeze(source, copy, snapshot, snapshot === '' ? request.extraFiles : {});
      for (const subvolume of subvolumes) {
        const name = streamFileName(volume.type, subvolume);
        const path = join(folder, name);
        await mkdir(dirname(path), { recursive: true, mode: 0o700 });
        const before = parent === undefined ? undefined : join(parent, subvolume.path);
        const difference = before !== undefined && (await isSubvolume(before)) ? ['-p', before] : [];
        await runOk(['btrfs', 'send', '--quiet', ...difference, '-f', path, join(copy, subvolume.path)], {
          signal,
        });
        files.push({ name, path });
      }
      header.push(...subvolumes);
      parent = copy;
    }
    const path = join(folder, HEADER);
    await writeFile(path, headerYaml(header), { mode: 0o644 });
    return [{ name: HEADER, path }, ...files];
  } finally {
    await removeSubvolume(staging, join(pool.path, TRASH));
  }
}

/** A read-only copy, and the list of subvolumes from which a receiver rebuilds it. */
export async function freeze(
  source: string,
  copy: string,
  snapshot: string,
  extraFiles: Readonly<Record<string, string>>,
): Promise<StreamedSubvolume[]> {
  await copySubvolume(source, copy);
  for (const [name, content] of Object.entries(extraFiles)) {
    await rm(join(copy, name), { force: true });
    await writeFile(join(copy, name), content, { mode: 0o400, flag: 'wx' });
  }
  const subvolumes: StreamedSubvolume[] = [{ path: '/', snapshot, readonly: snapshot !== '', uuid: '' }];
  for (const { path, uuid } of await nestedSubvolumes(copy))
    subvolumes.push({ path: `/${path}`, snapshot, readonly: await isReadOnly(join(copy, path)), uuid });
  for (const { path } of [...subvolumes].reverse()) await setReadOnly(join(copy, path), true);
  return subvolumes;
}

/** What receiving streams needs from the driver. */
export interface Receiver {
  readonly sidecar: string;
  readonly check: ContentCheck;
  /** Called with the volume when it is complete and checked, before it gets its name. */
  readonly prepare: (staged: string) => Promise<void>;
}

/**
 * A stream is a list of commands that the receiver runs as root. It is confined to `directory`: `..` and links do not lead out,
 * other volumes cannot be its parent, and it cannot write through a device node that it has just made.
 */
export const receiveCommand = (sidecar: string, directory: string, ...options: readonly string[]): Command =>
  writingOnlyIn(sidecar, directory, ['btrfs', 'receive', '--quiet', '--chroot', '-e', ...options, directory]);

/** Makes a volume and its snapshots of the streams of a backup. */
export async function receiveStreams(pool: PoolSpec, volume: VolumeSpec, request: ReceiveRequest, receiver: Receiver): Promise<void> {
  const header = await readHeader(volume, request);
  await receiveInto(pool, volume, { snapshots: request.snapshots, header, receiver }, (subvolume, received, name) =>
    receiveOne(receiver.sidecar, join(request.folder, streamFileName(volume.type, subvolume)), received, name, request.signal),
  );
}

/** Receives one subvolume into a directory, under a name of ours. @returns its path, read-only */
type Fetch = (subvolume: StreamedSubvolume, received: string, name: string) => Promise<string>;

/** Makes a volume and its snapshots of what is fetched, subvolume after subvolume: all of it or nothing. */
export async function receiveInto(
  pool: PoolSpec,
  volume: VolumeSpec,
  what: {
    readonly snapshots: readonly string[];
    readonly header: readonly StreamedSubvolume[];
    readonly receiver: Receiver;
  },
  fetch: Fetch,
): Promise<void> {
  const trash = join(pool.path, TRASH);
  const received = stagingPath(pool.path, 'receive');
  const built = stagingPath(pool.path, 'built');
  const { snapshots, header, receiver } = what;
  try {
    await createSubvolume(received);
    await mkdir(built, { mode: 0o700 });
    const admit = (root: string): Promise<void> => receiver.check.admit(pool, volume, root, 'outside');
    // A size does not count what is in a nested subvolume, so a restricted project gets it as a directory.
    const flatten = pool.deviceNodes?.areAllowed(volume) === false ? copyingWith(receiver.sidecar) : undefined;
    const trees = await receiveAll(volume, { snapshots, header, received, built, admit, flatten }, fetch);
    const main = trees.get('') ?? '';
    await closeVolume(main, volume);
    await receiver.prepare(main);
    await Undo.run(async (undo) => {
      await rename(main, volumePath(pool, volume));
      undo.add('remove the volume', () => removeSubvolume(volumePath(pool, volume), trash));
      if (snapshots.length === 0) return;
      const folder = snapshotsPath(pool, volume);
      await mkdir(folder, { mode: 0o700 });
      undo.add('remove the snapshot directory', () => rmdir(folder));
      for (const snapshot of snapshots) {
        const target = snapshotPath(pool, { ...volume, snapshot });
        await rename(trees.get(snapshot) ?? '', target);
        undo.add('remove a snapshot', () => removeSubvolume(target, trash));
        await setReadOnly(target, true);
      }
    });
  } finally {
    await removeSubvolume(received, trash);
    await removeSubvolume(built, trash);
  }
}

type Copy = (subvolume: string, place: string) => Promise<void>;

const copyingWith =
  (sidecar: string): Copy =>
  async (subvolume, place) => {
    await mkdir(place, { mode: 0o700 });
    await runOk(writingOnlyIn(sidecar, place, ['cp', '--archive', '--reflink=auto', '--no-target-directory', subvolume, place]), TRANSFER);
  };

/** Very old backups have no header: theirs hold no nested subvolumes. */
async function readHeader(volume: VolumeSpec, { folder, snapshots }: ReceiveRequest): Promise<StreamedSubvolume[]> {
  const text = await readFile(join(folder, HEADER), 'utf8').catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return undefined;
    throw error;
  });
  const whole = [...snapshots, ''].map((snapshot) => ({ path: '/', snapshot, readonly: snapshot !== '', uuid: '' }));
  const header = text === undefined ? whole : parseHeader(text);
  requireRoots(volume, snapshots, header);
  return header;
}

/** @throws Fault `invalid` unless the volume and each snapshot begin with themselves, and nested subvolumes are where a guest can write */
export function requireRoots(volume: VolumeSpec, snapshots: readonly string[], header: readonly StreamedSubvolume[]): void {
  for (const snapshot of [...snapshots, '']) {
    if (header.find((one) => one.snapshot === snapshot)?.path !== '/')
      throw invalid(`Could not find ${JSON.stringify(`backup/${streamFileName(volume.type, { snapshot, path: '/' })}`)}`);
  }
  // Any other one would count as the operator's, and block the removal of the volume.
  const isOfGuest = (path: string): boolean => !isDisk(volume) && (volume.type === 'custom' || path.split('/')[1] === 'rootfs');
  const stray = header.find(({ path }) => path !== '/' && !isOfGuest(path));
  if (stray !== undefined)
    throw invalid(
      `The btrfs subvolume ${JSON.stringify(stray.path)} is outside the files of the guest. Delete it at the source, and try again`,
    );
}

/** @returns the finished trees, writable, by the name of the snapshot. */
async function receiveAll(
  volume: VolumeSpec,
  what: {
    readonly snapshots: readonly string[];
    readonly header: readonly StreamedSubvolume[];
    readonly received: string;
    readonly built: string;
    readonly admit: (root: string) => Promise<void>;
    readonly flatten: Copy | undefined;
  },
  fetch: Fetch,
): Promise<ReadonlyMap<string, string>> {
  const { snapshots, header, received, built, admit, flatten } = what;
  const trees = new Map<string, string>();
  let count = 0;
  for (const snapshot of [...snapshots, '']) {
    const root = join(built, String(trees.size));
    const sealed: string[] = [];
    for (const subvolume of header.filter((one) => one.snapshot === snapshot)) {
      const one = await fetch(subvolume, received, `.${count++}`);
      const place = subvolume.path === '/' ? root : await clearPlace(root, subvolume.path.slice(1));
      if (place === undefined || (subvolume.path !== '/' && (await isSubvolume(place))))
        throw invalid(`There is no place for ${JSON.stringify(subvolume.path)}`);
      if (flatten !== undefined && subvolume.path !== '/') {
        await flatten(one, place);
        continue;
      }
      await snapshotSubvolume(one, place);
      if (subvolume.readonly && subvolume.path !== '/') sealed.push(place);
    }
    await admit(root);
    for (const path of sealed.reverse()) await setReadOnly(path, true);
    if (volume.type !== 'custom') await chmod(root, 0o100);
    trees.set(snapshot, root);
  }
  return trees;
}

/** Streams choose the names of their subvolumes, often the same ones, so each is renamed as soon as it arrives. */
async function receiveOne(sidecar: string, file: string, received: string, name: string, signal: AbortSignal): Promise<string> {
  const before = new Set(await readdir(received));
  const result = await run(receiveCommand(sidecar, received, '-f', file), {
    signal,
  });
  if (result.exitCode !== 0) {
    const said = result.stderr.trim().replaceAll('\n', ' ').slice(-2000);
    if (said.includes('No space left on device')) throw new Fault('internal', 'Failed to receive: run out of disk space', { said });
    throw invalid(`Failed BTRFS receive: exit status ${result.exitCode} (${said})`);
  }
  return takeReceived(received, before, name);
}

/** Renames the entry that appeared since the directory was listed. @throws Fault `invalid` unless it is exactly one subvolume */
export async function takeReceived(received: string, before: ReadonlySet<string>, name: string): Promise<string> {
  const [added, ...others] = (await readdir(received)).filter((entry) => !before.has(entry));
  if (added === undefined || others.length > 0) throw invalid('Failed to determine received subvolume');
  const path = join(received, name);
  await rename(join(received, added), path);
  if (!(await isSubvolume(path))) throw invalid('Failed to determine received subvolume');
  return path;
}
