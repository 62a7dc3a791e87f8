import { listInstanceSnapshots } from '@incus/db/repositories/instances/instance-snapshots.repository.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volume-rows.js';
import { listVolumeSnapshots } from '@incus/db/repositories/storage/storage-volume-snapshots.repository.js';
import type { View } from '@incus/db/store/store.js';
import { type Participant, effect, shownVolume } from '../../core/changes/participant.js';

const ofInstance = (view: View, { id, name }: InstanceRecord): string[] =>
  listInstanceSnapshots(view, id).map((one) => `${name}/${one.name}`);
const ofVolume = (view: View, volume: StorageVolumeRecord): string[] =>
  listVolumeSnapshots(view, volume.id).map(({ name }) => `${shownVolume(volume)}/${name}`);

const stances = <O>(namesOf: (view: View, object: O) => string[]) => ({
  rename: { follow: 'The pool renames them with their volume' },
  move: {
    follow: 'They are transferred with the volume, or deleted if the request leaves them out',
    effects: (view: View, { object, withSnapshots }: { object: O; withSnapshots: boolean }) =>
      namesOf(view, object).map((name) => effect(withSnapshots ? 'move' : 'delete', 'snapshot', name)),
  },
  copy: { follow: 'They are copied unless the request leaves them out' },
  restore: { ignore: 'They stay, also those that are newer' },
  delete: {
    follow: 'They are deleted with their volume',
    effects: (view: View, { object }: { object: O }) => namesOf(view, object).map((name) => effect('delete', 'snapshot', name)),
  },
});

export const SNAPSHOTS: Participant = {
  tables: ['instances_snapshots', 'storage_volumes_snapshots'],
  instance: stances(ofInstance),
  volume: stances(ofVolume),
};
