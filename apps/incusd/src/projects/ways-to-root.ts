import { invalid } from '@incus/base/fault.js';
import { because } from '@incus/base/refusal.js';
import { wayToRoot } from '@incus/api/projects/ways-to-root.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { listAuthGroups } from '@incus/db/repositories/access/auth-groups.repository.js';
import type { View } from '@incus/db/store/store.js';

/** @throws Fault `invalid` for a change of a project that makes a role in it as good as root */
export function refuseOpenedProject(view: View, project: string, before: ConfigMap, after: ConfigMap): void {
  const groups = listAuthGroups(view).filter(({ roles }) =>
    roles.some((role) => role.project === project && wayToRoot(role, before) === undefined && wayToRoot(role, after) !== undefined),
  );
  if (groups.length === 0) return;
  throw invalid(
    `The operators in project ${quote(project)} could then become root on the server. ` +
      `They are in the groups ${groups.map(({ name }) => quote(name)).join(', ')}. ` +
      'To allow that, use "incus project set --allow-root"',
    because('choice-required', 'config', { label: 'Let the operators of the project become root', flag: '--allow-root' }),
  );
}
