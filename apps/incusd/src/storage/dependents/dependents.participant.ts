import type { ChangeEffect } from '@incus/api/server/change-plan.js';
import { type Dependent, dependentsOf } from '@incus/db/repositories/storage/dependent-volumes.js';
import { type Participant, effect, shownVolume } from '../../core/changes/participant.js';
import type { DependentRemoval } from './dependent-removal.js';
import { type DependentRestores, restoredWith } from './dependent-restores.js';

export const dependentVolumes = (removal: DependentRemoval, restores: DependentRestores): Participant => ({
  tables: [],
  instance: {
    rename: { ignore: 'They have names of their own' },
    move: { follow: '`DependentMoves` moves them on a member, and replication carries them to a different one' },
    copy: { follow: '`DependentCopies` copies them with the instance' },
    restore: {
      follow: 'They are restored from the snapshot of the same name. A rebuild keeps their content',
      effects: (view, { object, from }) => {
        const all = dependentsOf(view, object);
        const restored = from === undefined ? [] : restoredWith(from.snapshot, all);
        return all.flatMap((one) => listed(restored.includes(one.volume) ? 'replace' : 'keep', [one]));
      },
      around: ({ object, from }, run) => (from === undefined ? run([]) : restores.run(object, from, run)),
    },
    delete: {
      follow: 'They are deleted in the same transaction',
      effects: (view, { object }) => listed('delete', dependentsOf(view, object)),
      around: ({ caller, object }, run) => removal.run(caller, object, run),
    },
  },
  volume: {
    rename: { follow: "The instance's disk is renamed with it, as for every attached volume" },
    move: { follow: 'As a rename. `VolumeMovePlanner` keeps it in the project and on the member of its instance' },
    copy: { ignore: "Only the instance's disk makes a volume dependent, so the copy is not" },
    restore: { ignore: 'Its snapshots can be restored by themselves' },
    delete: { ignore: 'No attached volume can be deleted' },
  },
});

const listed = (what: ChangeEffect['effect'], dependents: readonly Dependent[]): ChangeEffect[] =>
  dependents.map(({ device, volume }) =>
    effect(what, 'volume', shownVolume(volume), `dependent disk "${device}"${what === 'delete' ? ', with its snapshots' : ''}`),
  );
