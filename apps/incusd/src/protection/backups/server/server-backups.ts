import { join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import { lineageOf } from '@incus/base/lineage.js';
import { recordCertificate } from '@incus/db/export/exported-certificate.js';
import type { Store } from '@incus/db/store/store.js';
import { copyReplica } from '@incus/db/transfer/lost-servers.js';
import type { SnapshotLabels } from '@incus/drivers/restic/restic-snapshots.js';
import { type SavedSnapshot, saveFiles } from '@incus/drivers/restic/save-files.js';
import { mkdir, rm, writeFile } from '@incus/drivers/host/lanes/files.js';
import { clock } from '../../../core/clock.js';
import { Settings } from '../../../core/config/settings.js';
import { replaceCertificate, ServerCertificate } from '../../../core/member/certificate.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { StoreOf } from '../../../core/store.port.js';
import { labelsOf } from '../core/backup-labels.js';
import { SERVER_NAME } from '../core/subjects.js';
import type { BackupOrder } from '../core/work-order.js';
import { MemberSettings } from './member-settings.js';
import { refuseDuringRecovery } from './recovery-pause.js';
import { certificateFiles, DATABASE_FILE, type Manifest, MANIFEST_FILE } from './server-files.js';

/** Backs up the control plane: the database, the certificate that clients know, and the members' own settings. */
@Injectable()
export class ServerBackups {
  constructor(
    @StoreOf private readonly store: Store,
    @Settings private readonly settings: Settings,
    @ServerCertificate private readonly shown: ServerCertificate,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(MemberSettings) private readonly members: MemberSettings,
  ) {}

  /** The host of its snapshots in restic: those of one series count together for `server.keep`. A recovered cluster continues it. */
  series(): string {
    return `server@${lineageOf(this.store.cluster)}`;
  }

  labels(): SnapshotLabels {
    return labelsOf(SERVER_NAME, this.series(), this.thisMember.name);
  }

  async save(order: BackupOrder): Promise<SavedSnapshot> {
    const { repository, restic, progress, signal } = order;
    const createdAt = clock.timestamp();
    // After this read the replica has every change up to `createdAt`.
    await this.store.read((view) => refuseDuringRecovery(view, 'The server cannot be backed up'));
    const { members, silent } = await this.members.collect(order, this.series(), createdAt);
    const directory = join(this.settings.paths.databases, `backup-${repository.id}.tmp`);
    await rm(directory, { recursive: true, force: true });
    try {
      await this.write(directory, { createdAt, repository: repository.name, members });
      const saved = await saveFiles(restic, {
        ...{ directory, signal, full: true, source: 'still', index: 'type: server\n' },
        labels: this.labels(),
        onLocked: progress.onLocked,
        onProgress: progress.step('Saving'),
      });
      this.members.warnOf(silent);
      return saved;
    } finally {
      await rm(directory, { recursive: true, force: true });
    }
  }

  private async write(directory: string, manifest: Manifest): Promise<void> {
    const { isClustered } = this.thisMember;
    const { certificate, key, fingerprint } = this.shown;
    await mkdir(directory, { mode: 0o700 });
    await copyReplica(this.settings.paths.database, join(directory, DATABASE_FILE));
    recordCertificate(join(directory, DATABASE_FILE), fingerprint, isClustered ? { certificate, key } : undefined);
    if (!isClustered) replaceCertificate(certificateFiles(directory), { certificate, key });
    await writeFile(join(directory, MANIFEST_FILE), JSON.stringify(manifest), { mode: 0o600 });
  }
}
