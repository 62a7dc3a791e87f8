import { rm } from 'node:fs/promises';
import { STORED_FORMATS } from '@incus/base/stored-formats.js';
import type { LogMemberId, LogSink } from '../ports/replicated-log.js';
import { Blobs } from './blobs.js';
import { type Etcd, isUnchanged, putJson } from './etcd-api.js';
import type { EtcdFolder, Position } from './etcd-folder.js';
import { decoded, type Keys, type Origin, OriginSchema, randomName, type Snapshot } from './layout.js';
import type { State } from './session.js';
import { BULK_MS } from './tuning.js';

/** Copies the database into a new blob, to which no key refers yet. */
export async function uploadSnapshot(sink: LogSink, folder: EtcdFolder, blobs: Blobs): Promise<Pick<Snapshot, 'index' | 'blob' | 'bytes'>> {
  const blob = randomName();
  const path = folder.file('outgoing.snapshot');
  try {
    const index = await sink.takeSnapshot(path);
    return { index, blob, bytes: await blobs.upload(blob, path) };
  } finally {
    await rm(path, { force: true });
  }
}

export interface Seed {
  readonly sink: LogSink;
  readonly folder: EtcdFolder;
  /** Undefined for a new cluster. */
  readonly position: Position | undefined;
  readonly others: readonly LogMemberId[];
}

/**
 * Makes this member's database the start of the log, in place of what etcd has of this cluster. The other members see a higher epoch, and
 * replace their databases.
 * @returns The position of this member in the new log.
 */
export async function seedLog(etcd: Etcd, keys: Keys, state: State, { sink, folder, position, others }: Seed): Promise<Position> {
  const { cluster, self } = folder.identity();
  const blobs = new Blobs(etcd, keys);
  const isEmpty = sink.recordedIndex() === 0;
  if (isEmpty && position !== undefined) throw new Error('the database of this member is empty and cannot replace the log');
  const before = state.kvs.get(keys.origin);
  folder.set('uploaded');
  // Left by earlier attempts.
  if (before === undefined) await etcd.txn([isUnchanged(keys.origin, before)], [{ deleteRange: keys.blobs }], BULK_MS);
  const { index, blob, bytes } = isEmpty ? { index: 0, blob: '', bytes: 0 } : await uploadSnapshot(sink, folder, blobs);
  const epoch = Math.max(position?.epoch ?? 0, before === undefined ? 0 : decoded(OriginSchema, before).epoch) + 1;
  const origin: Origin = { format: STORED_FORMATS['etcd-log'], cluster, id: randomName(), epoch, index };
  const revision = await etcd.txn(
    [isUnchanged(keys.origin, before), ...(isEmpty ? [] : [blobs.isWhole(blob)])],
    [
      { deleteRange: keys.log },
      { deleteRange: { key: keys.leader } },
      putJson(keys.origin, origin),
      putJson(keys.head, ''),
      putJson(keys.members, { voters: [self], learners: others }),
      putJson(keys.snapshot, { index, entry: '', blob, bytes, first: index } satisfies Snapshot),
    ],
    BULK_MS,
  );
  if (revision === undefined) throw new Error('a different member changed the log while this one replaced it');
  return { origin: origin.id, epoch, index, entry: '' };
}
