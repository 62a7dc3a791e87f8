import { Inject, Injectable } from '@nestjs/common';
import { conflict } from '@incus/base/fault.js';
import { dependentsOf } from '@incus/db/repositories/storage/dependent-volumes.js';
import { getStorageVolume, type StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { backupIndexYaml } from '@incus/drivers/documents/backup-index.js';
import type { SnapshotLabels } from '@incus/drivers/restic/restic-snapshots.js';
import { describeForBackup } from '../../../instances/listing/backup-description.js';
import { InstancesService } from '../../../instances/listing/instances.service.js';
import { SpecBuilder } from '../../../instances/spec/spec-builder.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { describeDependent } from '../../../storage/dependents/dependent-archives.js';
import { PoolMounts } from '../../../storage/pools/pool-mounts.js';
import { describeVolume } from '../../../storage/volume-exports/volume-export-render.js';
import { StoreOf } from '../../../core/store.port.js';
import type { UsablePool } from '../../../storage/core/usable-pool.js';
import { homeTag, labelsOf, pathTag } from '../core/backup-labels.js';
import { findSubject, shownName, type Subject } from '../core/subjects.js';
import { describeReferences } from '../../../instances/exports/export-references.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import { sharedDriverOf } from '@incus/db/repositories/storage/remote-volumes.js';
import type { HostSource, Member } from './set-plan.js';

export interface Description {
  readonly subject: Subject;
  readonly volume: StorageVolumeRecord;
  readonly pool: UsablePool;
  readonly labels: SnapshotLabels;
  /** `index.yaml`, as in an export without snapshots. */
  readonly index: string;
  /** Set for a path of the host. `subject`, `volume` and `pool` are then those of the set's instance. */
  readonly host?: HostSource;
}

/** What a backup says about its instance or volume. */
@Injectable()
export class SubjectDescriptions {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(InstancesService) private readonly instances: InstancesService,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
  ) {}

  ofMember({ subject, series, host }: Member): Description {
    const described = this.of(subject, series);
    if (host === undefined) return described;
    const { name, path } = host;
    const volume = { ...described.volume, type: 'custom', name, config: {}, description: `Restored from ${path}` } as const;
    return this.store.readNow((view) => {
      const { tags } = labelsOf(volume, series, this.thisMember.name);
      const home = homeTag({ cluster: this.store.cluster, projectId: getProject(view, subject.project).id });
      const config = describeVolume(view, volume, false);
      return {
        ...described,
        host,
        labels: { host: series, tags: [...tags, home, pathTag(path)] },
        index: backupIndexYaml({ name, backend: 'dir', pool: volume.pool, snapshots: [], optimized: false, type: 'custom', config }),
      };
    });
  }

  /** Of the subject as it is now. @throws Fault `conflict` when it is no longer here under this name */
  of(given: Subject, series = ''): Description {
    return this.store.readNow((view) => {
      const subject = findSubject(view, given);
      const { id: memberId, name: member } = this.thisMember;
      if (
        subject === undefined ||
        shownName(subject) !== shownName(given) ||
        subject.pool !== given.pool ||
        (subject.nodeId !== memberId && (subject.kind === 'instance' || sharedDriverOf(view, subject.pool) === undefined))
      )
        throw conflict(`${shownName(given)} was deleted, renamed or moved during its backup`);
      const pool = this.mounts.usable(subject.pool);
      const common = { name: subject.name, backend: pool.driver.definition.name, pool: subject.pool, snapshots: [], optimized: false };
      const { host, tags } = labelsOf(subject, series, member);
      const labels = { host, tags: [...tags, homeTag({ cluster: this.store.cluster, projectId: getProject(view, subject.project).id })] };
      if (subject.kind === 'volume') {
        const index = backupIndexYaml({ ...common, type: 'custom', config: describeVolume(view, subject.volume, false) });
        return { subject, volume: subject.volume, pool, labels, index };
      }
      const { instance: record } = subject;
      const volume = this.specs.volumeOf(record);
      const config = describeForBackup(view, { record, rendered: this.instances.render(record), volume, withSnapshots: false, memberId });
      // Their content is in backups of their own. A restore creates or recognizes them by this.
      const dependents = dependentsOf(view, record).map((one) => describeDependent(view, memberId, one.volume, false));
      const indexed = { ...config, dependent_volumes: dependents, x_references: describeReferences(view, this.store.cluster, record, []) };
      const index = backupIndexYaml({ ...common, type: record.type, config: indexed });
      return { subject, volume: getStorageVolume(view, volume), pool, labels, index };
    });
  }
}
