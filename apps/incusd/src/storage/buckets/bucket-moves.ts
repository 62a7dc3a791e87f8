import { Inject, Injectable } from '@nestjs/common';
import { conflict, Fault, invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { bucketBackups } from '@incus/db/repositories/storage/exports.repository.js';
import { type BucketRecord, getBucketById, moveBucket } from '@incus/db/repositories/storage/storage-buckets.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { BucketCreation } from './core/bucket-creation.js';
import { bucketEvent } from './core/bucket-names.js';
import { LocalBucketStorage } from './core/local-bucket-storage.js';

/** Moves a bucket between local pools of its member. It keeps its ID, and with that its keys, roles and backups. */
@Injectable()
export class BucketMoves {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Inject(BucketCreation) private readonly creation: BucketCreation,
    @Inject(LocalBucketStorage) private readonly storage: LocalBucketStorage,
  ) {}

  /** On any member. @throws Fault */
  async move(caller: Caller, { id, nodeId }: BucketRecord, pool: string): Promise<void> {
    const node = nodeId === this.thisMember.id ? undefined : this.peers.find(nodeId ?? 0);
    if (node === undefined) return this.moveHere(caller, id, pool, caller.signal);
    await this.peers.ended(node, await this.peers.call(node, 'moveBucket', { id, pool }, { caller }), caller);
  }

  async moveHere(caller: Caller, id: number, pool: string, signal: AbortSignal): Promise<void> {
    const found = await this.store.read((view) => getBucketById(view, id));
    if (found.nodeId !== this.thisMember.id) throw new Fault('unavailable', `Bucket ${quote(found.name)} is not on this member`);
    if (found.pool === pool) return;
    this.creation.requirePool(pool);
    const current = (view: View): BucketRecord => {
      const bucket = getBucketById(view, id);
      if (bucket.pool !== found.pool) throw conflict('The bucket was changed during the request; try again');
      if (bucketBackups.list(view, id).length > 0)
        throw invalid(`Bucket ${quote(bucket.name)} has exports on the server. Delete them first`);
      return bucket;
    };
    const commit = (): Promise<void> =>
      this.store.transaction(async (tx) => {
        moveBucket(tx, current(tx), pool);
        tx.emit(bucketEvent(caller, 'created', { ...found, pool }));
        tx.emit(bucketEvent(caller, 'deleted', found));
      });
    await this.storage.lockedBoth(found, { ...found, pool }, async () =>
      this.storage.move(await this.store.read(current), pool, signal, commit),
    );
  }
}
