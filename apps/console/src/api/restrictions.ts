import { isRestrictedProject, restriction } from '@incus/api/projects/project-restrictions.js';
import type { Project, ProjectState } from '@incus/api/projects/project.js';
import { path } from '@incus/client/calls.js';
import { useApi } from './queries.js';
import { useSession } from './session.js';
import { type Quota, quotasOf } from '../text/quotas.js';

/** Whether a project, by default the current one, allows something without limit, such as `restricted.snapshots`. The server checks again. */
export function useAllowed(project?: string): (key: string) => boolean {
  const session = useSession();
  const config = useApi<Project>(path`/1.0/projects/${project ?? session.project}?x-without-users=true`).data?.config ?? {};
  return (key) => !isRestrictedProject(config) || ['allow', 'ports'].includes(restriction(config, key));
}

/** The quotas that a project has, by default the current one. None while they load, or if the user may not see them. */
export function useQuotas(project?: string): readonly Quota[] {
  const session = useSession();
  const url = path`/1.0/projects/${project ?? session.project}`;
  const config = useApi<Project>(`${url}?x-without-users=true`).data?.config ?? {};
  // The state adds up all instances, so it is read only where it matters.
  const hasQuotas = Object.keys(config).some((key) => key.startsWith('limits.'));
  const state = useApi<ProjectState>(hasQuotas ? `${url}/state` : undefined).data;
  return state === undefined ? [] : quotasOf(state).filter(({ total }) => total >= 0);
}
