import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { grantsOn } from '@incus/db/repositories/storage/storage-bucket-keys.repository.js';
import { findBucket, listBuckets } from '@incus/db/repositories/storage/storage-buckets.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { sizeOf } from '@incus/drivers/storage/config/volume-config.js';
import { Log } from '../../../core/log.js';
import { ServerCertificate, ShownCertificate } from '../../../core/member/certificate.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { StoreOf } from '../../../core/store.port.js';
import { bucketId, OpenBuckets } from '../core/open-buckets.js';
import type { S3Setup } from './s3-calls.js';
import type { S3Source } from './s3-process.js';

/**
 * What the S3 process gets from the daemon. It comes from this member's replica, so buckets work while the cluster has no quorum. That is
 * safe, because only the member of a bucket changes its keys.
 */
@Injectable()
export class LocalSetup implements S3Source {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @ServerCertificate private readonly certificate: ServerCertificate,
    @Inject(OpenBuckets) private readonly buckets: OpenBuckets,
    @Log readonly log: Log,
  ) {}

  setup(): S3Setup {
    const { id: nodeId } = this.thisMember;
    const buckets = this.store.readNow((view) => {
      const own = listBuckets(view, {}).filter((bucket) => bucket.nodeId === nodeId);
      const grants = new Map(own.map(({ id }) => [id, [] as ReturnType<typeof grantsOn>]));
      for (const grant of grantsOn(view, nodeId)) grants.get(grant.bucketId)?.push(grant);
      return own.map((bucket) => {
        const { name, project, config } = bucket;
        return { id: bucketId(bucket), name, project, bytesMax: sizeOf(config), grants: grants.get(bucket.id) ?? [] };
      });
    });
    return { tls: { cert: this.certificate.certificate, key: this.certificate.key }, buckets };
  }

  withVolume<T>(id: string, work: (directory: string) => Promise<T>): Promise<T> {
    const [pool = '', project = '', name = ''] = id.split('/');
    const bucket = this.store.readNow((view) => findBucket(view, this.thisMember.id, { pool, project, name }));
    if (bucket?.nodeId !== this.thisMember.id || bucketId(bucket) !== id) throw new Fault('unavailable', 'The bucket has been deleted');
    return this.buckets.read(bucket, new AbortController().signal, ({ volume }) => work(volume));
  }

  /** Calls `changed` when {@link setup} may give something different. @returns What ends that. */
  watch(changed: () => void): () => void {
    const ends = [
      this.store.watch(({ changes }) => void (changes.some(({ table }) => table.startsWith('storage_buckets')) && changed()), {
        onGap: changed,
      }),
      ...(this.certificate instanceof ShownCertificate ? [this.certificate.watch(changed)] : []),
    ];
    return () => ends.forEach((end) => end());
  }
}
