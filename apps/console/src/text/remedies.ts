/** What the console makes of the `x_field` and `x_actions` of an error, a finding or a gap. */
import type { RemedyAction } from '@incus/base/remedy.js';
import { appendQuery } from '@incus/client/calls.js';
import { entityOf } from './entities.js';

/** @param field Its path in the request, or only the key or the device's option: `name`, `limits.cpu`, `size`. */
export const namesField = (refused: string, field: string): boolean =>
  refused === field || refused.replace(/^(config|devices\.[^.]+)\./, '') === field;

/** The entitlement without which an action is not offered. The server checks again. */
export interface Need {
  readonly type: string;
  readonly entitlement: string;
  readonly object?: string | undefined;
  readonly project?: string;
}

/** By the path below `/1.0/`. The first match counts, and all other requests are for administrators. */
const NEEDS: readonly (readonly [path: RegExp, type: string, entitlement: string])[] = [
  [/^instances\/[^/]+\/state$/, 'instance', 'can_update_state'],
  [/^instances\/[^/]+\/snapshots/, 'instance', 'can_manage_snapshots'],
  [/^(instances|x-backup-repositories)\/[^/]+\/(backups|drills)/, 'instance', 'can_manage_backups'],
  [/^(instances|x-stacks|x-replication|x-protection|x-route-orders|x-route-locks)\b/, 'instance', 'can_edit'],
  [/^storage-pools\/[^/]+\/volumes/, 'storage_volume', 'can_edit'],
  [/^storage-pools\/[^/]+\/buckets/, 'storage_bucket', 'can_edit'],
  [/^storage-pools\b/, 'storage_pool', 'can_edit'],
  [/^networks\b/, 'network', 'can_edit'],
  [/^network-acls\b/, 'network_acl', 'can_edit'],
  [/^profiles\b/, 'profile', 'can_edit'],
  [/^images\b/, 'image', 'can_edit'],
  [/^projects\b/, 'project', 'can_edit'],
];

/** Undefined: the URL leaves the API, perhaps by `..`. */
function pathOf(url: string): string | undefined {
  if (!/^\/1\.0([/?#]|$)/.test(url)) return undefined;
  const { pathname } = new URL(url, 'https://localhost');
  return url.split(/[?#]/)[0] === pathname ? pathname.slice('/1.0/'.length) : undefined;
}

/** Undefined: the console never sends this request. */
export function needOf({ url }: NonNullable<RemedyAction['request']>): Need | undefined {
  const path = pathOf(url);
  if (path === undefined) return undefined;
  const [, type = 'server', entitlement = 'can_edit'] = NEEDS.find(([pattern]) => pattern.test(path)) ?? [];
  if (type === 'server' || type === 'storage_pool') return { type, entitlement };
  const { name, project } = entityOf(url);
  if (type === 'project') return { type, entitlement, project: name };
  return { type, entitlement, project, object: path.startsWith('instances/') ? `instance/${name.split('/')[0]}` : undefined };
}

const LIST_PAGES: ReadonlyMap<string, string> = new Map([
  ...['instances', 'images', 'profiles', 'projects', 'networks', 'network-acls', 'operations', 'warnings', 'cluster'].map(
    (list) => [list, `/${list}`] as const,
  ),
  ['', '/settings'],
  ['storage-pools', '/storage'],
  ['cluster/members', '/cluster'],
  ['x-upgrade', '/upgrade'],
  ['x-stacks', '/stacks'],
  ['x-routes', '/routes'],
  ['x-route-certificates', '/routes/certificates'],
  ['x-route-ca', '/routes/certificates'],
  ['x-protection', '/protection'],
  ['x-backup-repositories', '/backups'],
]);

/** The page of an object or a list, if it has one. */
export function pageAt(url: string): string | undefined {
  const path = pathOf(url);
  if (path === undefined) return undefined;
  const { page, project } = entityOf(url);
  const list = LIST_PAGES.get(path);
  // What belongs to the server opens in the current project: a tenant cannot see `default`.
  if (/^(|(projects|cluster|x-upgrade|x-backup-repositories)\b.*|storage-pools(\/[^/]+)?)$/.test(path)) return list ?? page?.split('?')[0];
  return list === undefined ? page : appendQuery(list, { project });
}
