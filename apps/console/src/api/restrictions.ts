import { isRestrictedProject, restriction } from '@incus/api/projects/project-restrictions.js';
import type { Project } from '@incus/api/projects/project.js';
import { path } from '@incus/client/calls.js';
import { useApi } from './queries.js';
import { useSession } from './session.js';

/** Whether the current project allows something without limit, such as `restricted.snapshots`. The server checks again. */
export function useAllowed(): (key: string) => boolean {
  const config = useApi<Project>(path`/1.0/projects/${useSession().project}`).data?.config ?? {};
  return (key) => !isRestrictedProject(config) || restriction(config, key) === 'allow';
}
