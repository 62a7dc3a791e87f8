import { effectiveProjectOf, listProjects, type ProjectFeature } from '@incus/db/repositories/projects/projects.repository.js';
import type { View } from '@incus/db/store/store.js';
import { authorizerOf, may } from './authorizer.js';
import type { Caller } from './caller.js';
import type { Authorizer } from './engines.js';
import { type ObjectType, SERVER } from './entitlements.js';
import { needOf } from './needs.js';

/** Whether an object of a project may be shown to the caller, as in lists over all projects and in `used_by`. */
export const sees = (caller: Caller, type: ObjectType, project: string, name: string): boolean =>
  may(caller, 'can_view', { type, project, name });

export const seesServerConfig = (caller: Caller): boolean => may(caller, 'can_edit', SERVER) || may(caller, 'can_view_sensitive', SERVER);

const TYPES: Readonly<Record<ProjectFeature, ObjectType>> = {
  images: 'image',
  profiles: 'profile',
  networks: 'network',
  'networks.zones': 'network_zone',
  'storage.buckets': 'storage_bucket',
  'storage.volumes': 'storage_volume',
};

/** Says of an object whether it may be shown. */
export type Filter = (project: string, name: string) => boolean;

/**
 * As {@link sees}, for a kind of thing that projects may use of the default project instead of having their own: the default
 * project's are shown to callers who have a project that uses them.
 */
export function seesInherited(view: View, caller: Caller, feature: ProjectFeature, type = TYPES[feature]): Filter {
  const { projects } = authorizerOf(caller);
  const byScriptlet = scriptletFilter(caller, type);
  if (projects === undefined) return byScriptlet;
  const own = listProjects(view).filter(({ name }) => projects.has(name));
  const used = new Set(own.map((project) => effectiveProjectOf(project, feature)));
  return (project, name) => (used.has(project) ? byScriptlet(project, name) : sees(caller, type, project, name));
}

const scriptletFilter = ({ scriptlet }: Caller, type: ObjectType): Filter =>
  scriptlet === undefined ? () => true : (project, name) => scriptlet.allows('can_view', { type, project, name });

/** What a list shows: everything that the project of the request uses, where the caller sees that project as a whole. */
export const listed = (view: View, caller: Caller, feature: ProjectFeature): Filter =>
  !caller.allProjects && authorizerOf(caller).projects?.has(caller.project) === true
    ? scriptletFilter(caller, TYPES[feature])
    : seesInherited(view, caller, feature);

/** Whether an object may be named in `used_by`. @param path Its segments below /1.0. */
export function seesPath(caller: Caller, project: string, path: readonly string[]): boolean {
  const need = needOf('GET', path, true);
  return need === undefined || sees(caller, need.type, project, need.name);
}

/**
 * The projects whose metrics a scriptlet lets a caller see: those in which it sees every instance.
 * @param projects What the caller's identity allows; undefined: everything, as in the result.
 * @throws Fault `forbidden`
 */
export function measuredProjects(
  view: View,
  scriptlet: Authorizer,
  projects: ReadonlySet<string> | undefined,
): ReadonlySet<string> | undefined {
  if (!scriptlet.allows('can_view_metrics', SERVER)) throw scriptlet.refusal('can_view_metrics', SERVER);
  const all = [...(projects ?? listProjects(view).map(({ name }) => name))];
  const seen = all.filter((project) => scriptlet.allows('can_view', { type: 'instance', project, name: '' }));
  return seen.length === all.length ? projects : new Set(seen);
}
