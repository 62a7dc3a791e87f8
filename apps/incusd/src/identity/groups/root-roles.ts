import { isDeepStrictEqual } from 'node:util';
import { shellCommand } from '@incus/base/shell-command.js';
import type { AuthRole } from '@incus/api/access/auth-group.js';
import { isRestrictedProject } from '@incus/api/projects/project-restrictions.js';
import { quote } from '@incus/api/values/go-text.js';
import { findProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { View } from '@incus/db/store/store.js';
import { waysToRoot } from '../../projects/ways-to-root.js';

/** An operator of a project, an instance or a profile can make a container privileged. */
const CONFIGURING_TYPES: readonly string[] = ['project', 'instance', 'profile'];

/** One warning for each new role whose holder can become root of the servers. That `admin` of the server can is no surprise. */
export function rootWarnings(view: View, roles: readonly AuthRole[], before: readonly AuthRole[] = []): string[] {
  const added = roles.filter((role) => !before.some((known) => isDeepStrictEqual(known, role)));
  return [...new Set(added.flatMap((role) => rootWarningOf(view, role) ?? []))];
}

function rootWarningOf(view: View, { role, type, project }: AuthRole): string | undefined {
  if (role === 'viewer' || role === 'user') return undefined;
  if (type === 'server')
    return role === 'admin' ? undefined : `The role ${role} on the server is as good as root. Grant it on a restricted project instead`;
  if (!CONFIGURING_TYPES.includes(type)) return undefined;
  const start = `The role ${role} in project ${quote(project)} is as good as root on the server`;
  if (type === 'project' && role !== 'operator') return `${start}, because it can lift the project's restrictions. Grant operator instead`;
  const config = findProject(view, project)?.config ?? {};
  const ways = waysToRoot(config).map((key) => `${key}=${config[key]}`);
  if (isRestrictedProject(config)) return ways.length === 0 ? undefined : `${start}, because the project has ${ways.join(' and ')}`;
  return `${start}, because the project is not restricted. To restrict it, run: ${shellCommand('incus', 'project', 'set', project, 'restricted=true')}`;
}
