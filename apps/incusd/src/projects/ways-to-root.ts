import { waysToRoot } from '@incus/api/projects/ways-to-root.js';
import { isRestrictedProject } from '@incus/api/projects/project-restrictions.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { listAuthGroups } from '@incus/db/repositories/access/auth-groups.repository.js';
import type { View } from '@incus/db/store/store.js';
import { operates } from './project-operators.js';

const confines = (config: ConfigMap): boolean => isRestrictedProject(config) && waysToRoot(config).length === 0;

/** For a change of a project that makes its operators as good as root. */
export function openedProjectWarning(view: View, project: string, before: ConfigMap, after: ConfigMap): string | undefined {
  if (!confines(before) || confines(after)) return undefined;
  const groups = listAuthGroups(view)
    .filter((group) => operates(group, project))
    .map(({ name }) => quote(name));
  if (groups.length === 0) return undefined;
  return `The operators of project ${quote(project)} can now become root on the server. They are in the groups ${groups.join(', ')}`;
}
