import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { backupConfigYaml } from '@incus/drivers/documents/backup-index.js';
import { isMissing } from '@incus/drivers/host/files/if-present.js';
import { rm } from '@incus/drivers/host/lanes/files.js';
import { change, runStep } from '@incus/drivers/host/lanes/steps.js';
import { Log } from '../../core/log.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { InstanceVolumes } from '../../storage/instance-volumes/instance-volumes.port.js';
import { StoreOf } from '../../core/store.port.js';
import { describeForBackup } from '../listing/backup-description.js';
import { InstancesService } from '../listing/instances.service.js';
import { SpecBuilder } from '../spec/spec-builder.js';

export const DESCRIPTION_FILE = 'backup.yaml';

/** Writes the `backup.yaml` of one instance. `DescriptionKeeper` decides when. */
@Injectable()
export class DescriptionWriter {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstancesService) private readonly instances: InstancesService,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Log private readonly log: Log,
  ) {}

  /** Empty for a deleted instance. */
  poolOf(id: number): string {
    const record = this.store.readNow((view) => findInstanceById(view, id));
    return record === undefined ? '' : this.specs.volumeOf(record).pool;
  }

  /** @returns False if the file stays out of date. */
  async write(id: number): Promise<boolean> {
    const found = this.store.readNow((view) => {
      const record = findInstanceById(view, id);
      if (record === undefined || record.nodeId !== this.thisMember.id) return undefined;
      return { record, view: this.describe(view, record) };
    });
    if (found === undefined) return true;
    try {
      if (found.view instanceof Error) throw found.view;
      await replaceFile(join(this.volumes.path(this.specs.volumeOf(found.record)), DESCRIPTION_FILE), found.view);
      return true;
    } catch (error) {
      // The volume is being moved or removed. Its next change triggers another write.
      if (isMissing(error)) return true;
      this.log.warn(
        { err: error, instance: found.record.name, project: found.record.project },
        'backup.yaml of an instance is out of date',
      );
      return false;
    }
  }

  /** @returns The error if the instance cannot be described. The writer of the file reports it. */
  private describe(view: View, record: InstanceRecord): string | Error {
    try {
      return backupConfigYaml(
        describeForBackup(view, {
          staysInPool: true,
          record,
          rendered: this.instances.render(record),
          volume: this.specs.volumeOf(record),
          withSnapshots: true,
          memberId: this.thisMember.id,
        }),
      );
    } catch (error) {
      return error instanceof Error ? error : new Error(String(error));
    }
  }
}

/** Replaces the file atomically. */
async function replaceFile(path: string, text: string): Promise<void> {
  const aside = `${path}.${randomBytes(6).toString('hex')}`;
  try {
    await runStep(change.writeFile(aside, text, { flag: 'wx', mode: 0o400 }), change.rename(aside, path));
  } catch (error) {
    await rm(aside, { force: true });
    throw error;
  }
}
