import { Inject, Injectable } from '@nestjs/common';
import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import { takeSeries } from '@incus/db/repositories/backups/backup-series.repository.js';
import { findBucket } from '@incus/db/repositories/storage/storage-buckets.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { readStream } from '@incus/drivers/restic/save-stream.js';
import type { Caller } from '../../../core/access/caller.js';
import { type NamedBucket, projectOfBuckets } from '../../../storage/buckets/core/bucket-names.js';
import { streamedIndex, streamedObjects } from '../../../storage/buckets/exports/bucket-archive.js';
import { BucketImportService } from '../../../storage/buckets/exports/bucket-import.service.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import type { Operation } from '../../../core/operations/operation.js';
import { OperationsService } from '../../../core/operations/operations.service.js';
import { StoreOf } from '../../../core/store.port.js';
import type { FoundBackup } from '../core/backup-catalog.js';
import { BUCKET_FILE } from '../core/backup-labels.js';
import { resourcesOf } from '../core/subjects.js';
import { type RestoreWork, restoring } from './backup-reading.js';
import { continuedBy, keptPolicy } from './continued-series.js';
import { demandInProject } from '../../../core/access/authorizer.js';

/** Creates buckets from backups, through the gates of an import. */
@Injectable()
export class BucketRestores {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Inject(BucketImportService) private readonly imports: BucketImportService,
  ) {}

  /** Creates it on this member, in the caller's project. */
  begin(caller: Caller, found: FoundBackup, named: NamedBucket): Operation {
    const home = this.store.readNow((view) => projectOfBuckets(view, caller, named.pool));
    for (const project of [caller.project, home]) demandInProject(caller, 'can_create_storage_buckets', project);
    return this.operations.begin(caller, {
      description: 'Restoring backup from repository',
      project: caller.project,
      resources: resourcesOf({ ...named, kind: 'bucket', project: caller.project }),
      cancellable: true,
      run: restoring(caller, found, (warning, work) => this.create(warning, found, { ...named, project: home }, work)),
    });
  }

  private async create(
    caller: Caller,
    found: FoundBackup,
    key: NamedBucket & { readonly project: string },
    work: RestoreWork,
  ): Promise<void> {
    const opener =
      ({ id }: RepositoryBackup) =>
      () =>
        readStream(found.restic, id, BUCKET_FILE, work.signal);
    const { backup } = found;
    const index = await streamedIndex(opener(backup));
    const continued = this.store.readNow((view) => continuedBy(view, found, key));
    const policy = await keptPolicy(
      { backup, config: index.config },
      continued,
      async (one) => (await streamedIndex(opener(one))).config,
      work,
    );
    work.progress.say('Writing objects');
    await this.imports.createFrom(
      caller,
      key,
      { ...index, config: { ...index.config, ...policy } },
      () => streamedObjects(opener(backup)),
      work.signal,
    );
    if (continued === undefined) return;
    await this.store.transaction(async (tx) =>
      takeSeries(tx, { kind: 'bucket', id: findBucket(tx, this.thisMember.id, key)?.id ?? 0 }, backup.series, backup.id),
    );
  }
}
