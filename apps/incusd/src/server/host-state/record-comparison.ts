import { Inject, Injectable } from '@nestjs/common';
import { quote } from '@incus/api/values/go-text.js';
import { type InstanceRecord, listInstancesOfMember } from '@incus/db/repositories/instances/instances.repository.js';
import { danglingRows, fileDamage } from '@incus/db/repositories/server/database-checks.js';
import { findStorageVolume } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { Journal } from '../../core/changes/journal.js';
import { describe } from '../../core/changes/records.js';
import { rootVolumeOf } from '../../instances/core/root-volume.js';
import { outdatedDevices } from '../../instances/devices/device-rules.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { type Difference, found, uncompared } from './difference.js';
import { objectName } from '../../core/access/object-name.js';
import { HostPaths } from '../../instances/devices/host-paths.js';

/** Checks this member's replica of the database, its journal, and the objects that its instances name. It repairs nothing. */
@Injectable()
export class RecordComparison {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(Journal) private readonly journal: Journal,
  ) {}

  database(): Difference[] {
    const replica = { area: 'database', object: 'the database' };
    const [damage, dangling] = this.store.readNow((view) => [fileDamage(view), danglingRows(view)] as const);
    return [
      ...damage.map((text) => found(replica, `Its file is damaged: ${text}`, 'Check the disk, then rebuild the replica from the log')),
      ...dangling.map(({ table, parent, count }) =>
        found(replica, `Rows of ${quote(table)} refer to missing rows of ${quote(parent)}: ${count}`, 'Report this with a support bundle'),
      ),
      ...this.journal
        .pending()
        .map((record) =>
          found({ area: 'database', object: describe(record) }, 'It was interrupted', 'The daemon retries it; its log has the cause'),
        ),
    ];
  }

  references(): Promise<Difference[]> {
    return HostPaths.during((paths) =>
      this.store.readNow((view) =>
        listInstancesOfMember(view, this.thisMember.id).flatMap((instance) => referencesOf(view, instance, paths)),
      ),
    );
  }
}

function referencesOf(view: View, instance: InstanceRecord, paths: HostPaths): Difference[] {
  const subject = { area: 'reference', object: objectName('instance', instance) };
  try {
    const { pool, project, name, type } = rootVolumeOf(instance);
    const hasVolume = findStorageVolume(view, { pool, project, name, type }) !== undefined;
    return [
      ...(hasVolume ? [] : [found(subject, `The database lacks its volume in pool ${quote(pool)}`, 'Report this with a support bundle')]),
      ...outdatedDevices(view, instance, paths).map((device) =>
        found(subject, `Device ${quote(device.name)}: ${device.reason.message}`, 'Correct or remove the device'),
      ),
    ];
  } catch (error) {
    return [uncompared(subject, error)];
  }
}
