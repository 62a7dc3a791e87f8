import { GRANTS_STAY_WITH_OBJECTS } from '@incus/db/repositories/access/former-names.repository.js';
import { GRANTS_COVER_ROUTES, HOSTS_HAVE_ONE_PROJECT } from '@incus/db/repositories/admission/route-claims.js';
import { LOCKS_STAY_WITH_NAMES } from '@incus/db/repositories/admission/route-locks.js';
import { DISKS_KEEP_VOLUMES } from '@incus/db/repositories/admission/volume-identity.js';
import type { CommitCheck } from '@incus/db/store/store.types.js';
import { SNAPSHOTS_KEEP_VOLUMES } from '@incus/db/repositories/storage/snapshot-volumes.js';
import type { Settings } from '../core/config/settings.js';
import { PORTS_FOLLOW_NICS } from '../networks/mesh/port-rule.js';
import { STACKS_KEEP_FORWARDS } from '../projects/stacks/forward-rule.js';
import { STACKS_ADOPT_POLICY } from '../projects/stacks/policy-adoption.js';
import { NEW_SERVICES_GET_ALLOWED_KEYS } from '../projects/stacks/policy-checks.js';
import { QUOTAS_HOLD } from '../storage/pools/enforced-sizes.js';

/** The rules that the store runs at the end of every transaction. */
export const commitChecks = ({ fakesSizes }: Pick<Settings, 'fakesSizes'>): readonly CommitCheck[] => [
  DISKS_KEEP_VOLUMES,
  SNAPSHOTS_KEEP_VOLUMES,
  HOSTS_HAVE_ONE_PROJECT,
  GRANTS_COVER_ROUTES,
  LOCKS_STAY_WITH_NAMES,
  GRANTS_STAY_WITH_OBJECTS,
  PORTS_FOLLOW_NICS,
  STACKS_ADOPT_POLICY,
  STACKS_KEEP_FORWARDS,
  NEW_SERVICES_GET_ALLOWED_KEYS,
  ...(fakesSizes ? [] : [QUOTAS_HOLD]),
];
