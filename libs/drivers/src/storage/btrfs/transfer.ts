import { basename, join } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import { ifPresent } from '../../host/files/if-present.js';
import { pipeStream } from '../transport/stream-programs.js';
import { mkdir, readdir } from '../../host/lanes/files.js';
import { clearPlace, copySubvolume, isReadOnly, nestedSubvolumes, removeSubvolume, setReadOnly, snapshotSubvolume } from './subvolumes.js';

/** Directories of two pools in which trees are made and removed; nobody else looks into them. */
export interface TransferPlaces {
  /** In the file system of the source. */
  readonly source: { readonly staged: string; readonly trash: string };
  /** In the file system of the target. */
  readonly target: { readonly staged: string; readonly trash: string };
}

/**
 * Makes a writable copy of a subvolume, with all that is nested in it, on another file system: each is sent as a stream and
 * received. Names are free paths; on failure part of the target may be left, but nothing in the places.
 */
export async function transferSubvolume(source: string, target: string, places: TransferPlaces, signal: AbortSignal): Promise<void> {
  const { staged } = places.source;
  try {
    // A frozen copy: only what cannot change can be sent.
    await copySubvolume(source, staged);
    const nested = [];
    for (const { path } of await nestedSubvolumes(staged)) nested.push({ path, readonly: await isReadOnly(join(staged, path)) });
    for (const path of ['', ...nested.map((one) => one.path)].reverse()) await setReadOnly(join(staged, path), true);

    await mkdir(places.target.staged, { mode: 0o700 });
    const received = await transferOne(staged, join(places.target.staged, '0'), signal);
    await snapshotSubvolume(received, target);
    for (const [index, { path }] of nested.entries()) {
      const one = await transferOne(join(staged, path), join(places.target.staged, String(index + 1)), signal);
      const place = await clearPlace(target, path);
      if (place === undefined) throw new Fault('internal', 'A received subvolume has no place', { path });
      await snapshotSubvolume(one, place);
    }
    for (const { path } of nested.filter((one) => one.readonly).reverse()) await setReadOnly(join(target, path), true);
  } finally {
    await removeSubvolume(staged, places.source.trash);
    await removeReceived(places.target.staged, places.target.trash);
  }
}

/** @returns what was received, read-only. */
async function transferOne(source: string, folder: string, signal: AbortSignal): Promise<string> {
  await mkdir(folder, { mode: 0o700 });
  await pipeStream(['btrfs', 'send', '--quiet', source], ['btrfs', 'receive', '--quiet', folder], signal);
  return join(folder, basename(source));
}

async function removeReceived(folder: string, trash: string): Promise<void> {
  const parts = (await ifPresent(readdir(folder))) ?? [];
  for (const part of parts) await removeSubvolume(join(folder, part), trash);
  await removeSubvolume(folder, trash);
}
