import { invalid } from '@incus/base/fault.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { type BackupTable, instanceBackups, volumeBackups } from '@incus/db/repositories/storage/exports.repository.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volume-rows.js';
import type { Tx, View } from '@incus/db/store/store.js';
import { type Change, type ObjectKind, type Participant, effect } from '../../core/changes/participant.js';
import { exportEvent } from '../../storage/exports/exports.js';
import { BACKUP_EVENTS } from '../listing/backup-render.js';

type Owner = InstanceRecord | StorageVolumeRecord;

const listed =
  (what: 'move' | 'delete', table: BackupTable) =>
  (view: View, { object }: { object: Owner }) =>
    table.list(view, object.id).map(({ name }) => effect(what, 'export', `${object.name}/${name}`));

const stances = (table: BackupTable, refusal: string) => ({
  rename: {
    follow: 'Their rows have the name of their owner. The handler of the rename moves their files',
    rows: (tx: Tx, { object, newName }: { object: Owner; newName: string }) => table.followOwner(tx, object.id, newName),
  },
  move: {
    refuse: 'Their files stay on one member',
    refusal: (view: View, { object, to }: Change<ObjectKind, 'move'>) =>
      to.nodeId !== object.nodeId && table.list(view, object.id).length > 0 ? invalid(refusal) : undefined,
    effects: listed('move', table),
    rows: (tx: Tx, { object, to }: Change<ObjectKind, 'move'>) => table.followOwner(tx, object.id, to.name),
  },
  copy: { ignore: 'They belong to the source' },
  restore: { ignore: 'They do not depend on the content' },
  delete: { follow: 'Their rows and files are deleted with their owner', effects: listed('delete', table) },
});

const ofInstances = stances(instanceBackups, 'Instances with backups cannot be moved');

/** The tarballs that the API calls backups. Those of instances also have lifecycle events for these changes. */
export const EXPORTS: Participant = {
  tables: ['instances_backups', 'storage_volumes_backups'],
  instance: {
    ...ofInstances,
    rename: {
      ...ofInstances.rename,
      async rows(tx, change) {
        const { caller, object, newName } = change;
        await ofInstances.rename.rows(tx, change);
        for (const { name } of instanceBackups.list(tx, object.id))
          tx.emit(
            exportEvent(caller, BACKUP_EVENTS, 'renamed', { ...object, name: newName }, name, { old_name: `${object.name}/${name}` }),
          );
      },
    },
    delete: {
      ...ofInstances.delete,
      async rows(tx, { caller, object }) {
        for (const { name } of instanceBackups.list(tx, object.id)) tx.emit(exportEvent(caller, BACKUP_EVENTS, 'deleted', object, name));
      },
    },
  },
  volume: stances(volumeBackups, 'Volumes with backups cannot be moved to a different member'),
};
