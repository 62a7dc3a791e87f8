import { isDeepStrictEqual } from 'node:util';
import { invalid } from '@incus/base/fault.js';
import { because } from '@incus/base/refusal.js';
import type { AuthRole } from '@incus/api/access/auth-group.js';
import { wayToRoot } from '@incus/api/projects/ways-to-root.js';
import { findProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { View } from '@incus/db/store/store.js';

/** @param before The roles that the group has already. @throws Fault `invalid` for a new role whose holder can become root of the servers */
export function refuseRootRoles(view: View, roles: readonly AuthRole[], before: readonly AuthRole[] = []): void {
  const added = roles.filter((role) => !before.some((known) => isDeepStrictEqual(known, role)));
  const way = wayToRootOf(view, added);
  if (way === undefined) return;
  throw invalid(
    `${way}. To grant it all the same, use "incus auth role add --allow-root"`,
    because('choice-required', 'roles', { label: 'Allow a role that is as good as root', flag: '--allow-root' }),
  );
}

/** Why the holder of these roles can become root. */
export const wayToRootOf = (view: View, roles: readonly AuthRole[]): string | undefined =>
  roles.map((role) => wayToRoot(role, findProject(view, role.project)?.config)).find((way) => way !== undefined);
