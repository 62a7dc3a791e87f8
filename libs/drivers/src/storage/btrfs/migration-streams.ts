import { join } from 'node:path';
import { Fault, invalid } from '@incus/base/fault.js';
import type { PoolSpec, SnapshotRef, VolumeRef, VolumeSpec } from '../contract/specs.js';
import { type Channel, receiveDocument, sendDocument } from '../transport/channel.js';
import { receiveStream, sendStream } from '../transport/stream-programs.js';
import type { ReceiveOrder, SendOrder, TransferType } from '../transport/volume-transfer.js';
import { freeVolumePath, snapshotPath, sourcePath, stagingPath, TRASH } from '../layout/volume-layout.js';
import { mkdir, readdir } from '../../host/lanes/files.js';
import { freeze, receiveCommand, receiveInto, type Receiver, requireRoots, takeReceived } from './backup-streams.js';
import { parseHeader, type StreamedSubvolume } from './stream-header.js';
import { isSubvolume, removeSubvolume } from './subvolumes.js';

/**
 * Without `header_subvolume_uuids`: with it a target tells by the ids of its snapshots what it lacks. A refresh goes file by
 * file instead, which needs nothing but the files.
 */
export const STREAMS: TransferType = { method: 'btrfs', features: ['migration_header', 'header_subvolumes'] };

/** Stock Incus' name for what it sends; a receiver never shows it. */
const SENT_NAME = '.migration-send';

/** Sends a volume with its snapshots as send streams, each but the first as the difference to the one before. */
export async function sendStreamsOver(pool: PoolSpec, from: VolumeRef | SnapshotRef, order: SendOrder): Promise<void> {
  const { channel, type, signal } = order;
  const staging = stagingPath(pool.path, 'send');
  await mkdir(staging, { mode: 0o700 });
  try {
    const frozen: { readonly copy: string; readonly subvolumes: readonly StreamedSubvolume[] }[] = [];
    for (const [index, snapshot] of [...order.snapshots, ''].entries()) {
      const source = snapshot === '' ? sourcePath({ pool, from }) : snapshotPath(pool, { ...from, snapshot });
      const folder = join(staging, String(index));
      await mkdir(folder, { mode: 0o700 });
      const copy = join(folder, SENT_NAME);
      frozen.push({ copy, subvolumes: await freeze(source, copy, snapshot, {}) });
    }
    const subvolumes = frozen.flatMap((one) => one.subvolumes);
    const canNest = type.features.includes('migration_header') && type.features.includes('header_subvolumes');
    if (!canNest && subvolumes.some(({ path }) => path !== '/'))
      throw new Fault('internal', 'Subvolumes detected in source but target does not support receiving subvolumes');
    if (type.features.includes('migration_header')) await sendDocument(channel, { subvolumes });
    let parent: string | undefined;
    for (const { copy, subvolumes: own } of frozen) {
      for (const { path } of own) {
        const before = parent === undefined ? undefined : join(parent, path);
        const difference = before !== undefined && (await isSubvolume(before)) ? ['-p', before] : [];
        await sendStream(['btrfs', 'send', '--quiet', ...difference, join(copy, path)], () => channel.output(), order);
      }
      parent = copy;
    }
    signal.throwIfAborted();
  } finally {
    const trash = join(pool.path, TRASH);
    for (const folder of await readdir(staging)) await removeSubvolume(join(staging, folder, SENT_NAME), trash);
    await removeSubvolume(staging, trash);
  }
}

/** @throws Fault `invalid` for invalid or incomplete streams, which leave nothing behind */
export async function receiveStreamsOver(pool: PoolSpec, volume: VolumeSpec, order: ReceiveOrder, receiver: Receiver): Promise<void> {
  const { channel, type, snapshots } = order;
  if (order.refresh || order.twice) throw new Fault('internal', 'Send streams make volumes, and do not change them');
  await freeVolumePath(pool, volume);
  const header = type.features.includes('migration_header')
    ? parseHeader(JSON.stringify(await receiveDocument(channel)))
    : [...snapshots, ''].map((snapshot) => ({ path: '/', snapshot, readonly: snapshot !== '', uuid: '' }));
  requireRoots(volume, snapshots, header);
  const known = new Set([...snapshots, '']);
  if (header.some(({ snapshot }) => !known.has(snapshot))) throw invalid('The streams hold a snapshot that was not offered');
  await receiveInto(pool, volume, { snapshots, header, receiver }, (_subvolume, received, name) =>
    receiveOne(receiver.sidecar, channel, received, name, order),
  );
}

/** The last command of a complete stream: no content, number 21, and a checksum. */
const END_BYTES = 10;
const END_COMMAND = 21;

/** A stream that breaks off between two commands looks complete to `btrfs receive`, so its end is checked here. */
async function receiveOne(
  sidecar: string,
  channel: Channel,
  received: string,
  name: string,
  { signal, onProgress }: ReceiveOrder,
): Promise<string> {
  const before = new Set(await readdir(received));
  let last = Buffer.alloc(0);
  await receiveStream(receiveCommand(sidecar, received), () => channel.input(), {
    label: 'BTRFS',
    signal,
    onProgress: (bytes, chunk) => {
      last = Buffer.concat([last, chunk.subarray(-END_BYTES)]).subarray(-END_BYTES);
      onProgress(bytes);
    },
  });
  const isComplete = last.length === END_BYTES && last.readUInt32LE(0) === 0 && last.readUInt16LE(4) === END_COMMAND;
  if (!isComplete) throw invalid('The stream of a subvolume breaks off');
  return takeReceived(received, before, name);
}
