import { rolesOn } from '@incus/db/repositories/access/auth-groups.repository.js';
import type { View } from '@incus/db/store/store.js';
import { type Change, type ObjectKind, type Participant, effect } from '../../core/changes/participant.js';

const BY_ID = { follow: 'A role names its object by ID' };

const STANCES = {
  rename: BY_ID,
  move: BY_ID,
  copy: { ignore: 'Roles are not copied' },
  restore: { ignore: 'Roles are not part of a snapshot' },
  delete: {
    follow: 'They are deleted with their object, so a reused name inherits none',
    // Without the names of the groups, which only administrators may see.
    effects: (view: View, { kind, object }: Change<ObjectKind, 'delete'>) =>
      rolesOn(view, kind, object.id).map(({ role }) => effect('delete', 'role', role, 'of a group')),
  },
};

export const GROUP_ROLES: Participant = { tables: ['auth_groups_roles'], instance: STANCES, volume: STANCES };
