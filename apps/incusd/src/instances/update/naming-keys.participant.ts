import { followRename } from '@incus/db/repositories/core/followed-renames.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Tx } from '@incus/db/store/store.js';
import type { Participant } from '../../core/changes/participant.js';

const follow = (tx: Tx, { project, name }: InstanceRecord, after: string): void =>
  followRename(tx, { kind: 'instance', before: name, after, isMeant: (other) => other === project });

/** The keys whose rule names an instance, such as `oci.network`. */
export const NAMING_KEYS: Participant = {
  tables: [],
  instance: {
    rename: {
      follow: 'They get the new name',
      rows: async (tx, { object, newName }) => follow(tx, object, newName),
    },
    move: {
      follow: 'Within its project, they get the new name',
      async rows(tx, { object, to }) {
        if (to.project === object.project && to.name !== object.name) follow(tx, object, to.name);
      },
    },
    copy: { ignore: 'They name the source' },
    restore: { ignore: 'Those of snapshots have followed too' },
    delete: { ignore: 'Their instances do not start until an apply or a restore has created it again' },
  },
  volume: 'Only disks name volumes',
};
