import { Inject, Injectable } from '@nestjs/common';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { SnapshotLabels } from '@incus/drivers/restic/restic-snapshots.js';
import type { SavedSnapshot } from '@incus/drivers/restic/save-files.js';
import { saveStream } from '@incus/drivers/restic/save-stream.js';
import { formatByteSizeIec } from '@incus/api/values/units.js';
import { BucketExportKind } from '../../../storage/buckets/exports/bucket-export-kind.js';
import { clock } from '../../../core/clock.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { StoreOf } from '../../../core/store.port.js';
import { BUCKET_FILE, homeTag, labelsOf } from '../core/backup-labels.js';
import type { BucketSubject } from '../core/subjects.js';
import type { BackupOrder } from '../core/work-order.js';
import { seriesFor } from './series-names.js';

const END_OF_ARCHIVE = Buffer.alloc(1024);

/** Stores a bucket as its export. So each object is verified and matches its metadata, and a bucket in a gateway works too. */
@Injectable()
export class BucketBackups {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(BucketExportKind) private readonly exports: BucketExportKind,
  ) {}

  async save(
    subject: BucketSubject,
    order: BackupOrder,
  ): Promise<SavedSnapshot & { readonly labels: SnapshotLabels; readonly time: string }> {
    const { restic, progress, signal } = order;
    const { host, tags } = labelsOf(subject, await seriesFor(this.store, { subject }, order), this.thisMember.name);
    const projectId = this.store.readNow((view) => getProject(view, subject.project).id);
    const [labels, time] = [{ host, tags: [...tags, homeTag({ cluster: this.store.cluster, projectId })] }, clock.timestamp()];
    const saved = await saveStream(restic, {
      ...{ name: BUCKET_FILE, labels, signal, onLocked: progress.onLocked },
      onProgress: (bytes) => progress.say(`Reading objects: ${formatByteSizeIec(bytes)}`),
      source: (write, ended) => this.exports.read(subject.id, ended, (entries, closing) => write(withEnd(entries()), closing)),
    });
    return { ...saved, labels, time };
  }
}

async function* withEnd(entries: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  yield* entries;
  yield END_OF_ARCHIVE;
}
