import type { EntityPath } from '@incus/api/server/entity-paths.generated.js';
import { appendQuery, path } from '@incus/client/calls.js';

/** An object that the API names by its URL: in `used_by`, events, operations and warnings. */
export interface Entity {
  /** Such as `instance` or `volume`. */
  readonly kind: string;
  readonly name: string;
  readonly project: string;
  /** Its page in the console, if it has one. */
  readonly page: string | undefined;
}

type Describe = (...names: string[]) => readonly [kind: string, name: string, page?: string];

const volumePage = (pool: string, type: string, name: string): string =>
  type === 'custom' ? path`/storage/${pool}/volumes/${name}` : path`/storage/${pool}`;
const bucketPage = (pool: string, name: string): string => path`/storage/${pool}/buckets/${name}`;

/** A new kind of object in the API does not compile until it is here. */
const KINDS: Readonly<Record<EntityPath, Describe>> = {
  'instances/*': (name) => ['instance', name, path`/instances/${name}`],
  'instances/*/snapshots/*': (name, snapshot) => ['snapshot', `${name}/${snapshot}`, path`/instances/${name}/snapshots`],
  'instances/*/backups/*': (name, backup) => ['export', `${name}/${backup}`, path`/instances/${name}/backups`],
  'instances/*/logs/*': (name, file) => ['log', `${name}/${file}`, path`/instances/${name}/logs`],
  'instances/*/logs/exec-output/*': (name, file) => ['log', `${name}/${file}`, path`/instances/${name}/logs`],
  'instances/*/nvram/*/*': (name, _guid, variable) => ['UEFI variable', `${name}/${variable}`, path`/instances/${name}`],
  'instances/*/x-commands/*': (name, id) => ['command', `${name}/${id}`, path`/instances/${name}`],
  'x-stacks/*': (name) => ['stack', name, path`/stacks/${name}`],
  'storage-pools/*': (name) => ['pool', name, path`/storage/${name}`],
  'storage-pools/*/volumes/*/*': (pool, type, name) => ['volume', name, volumePage(pool, type, name)],
  'storage-pools/*/volumes/*/*/snapshots/*': (pool, type, name, snapshot) => [
    'snapshot',
    `${name}/${snapshot}`,
    volumePage(pool, type, name),
  ],
  'storage-pools/*/volumes/*/*/backups/*': (pool, type, name, backup) => ['export', `${name}/${backup}`, volumePage(pool, type, name)],
  'storage-pools/*/volumes/*/*/bitmaps/*': (pool, type, name, bitmap) => ['bitmap', `${name}/${bitmap}`, volumePage(pool, type, name)],
  'storage-pools/*/buckets/*': (pool, name) => ['bucket', name, bucketPage(pool, name)],
  'storage-pools/*/buckets/*/keys/*': (pool, name, key) => ['bucket key', `${name}/${key}`, bucketPage(pool, name)],
  'storage-pools/*/buckets/*/backups/*': (pool, name, backup) => ['export', `${name}/${backup}`, bucketPage(pool, name)],
  'networks/*': (name) => ['network', name, path`/networks/${name}`],
  'networks/*/forwards/*': (name, address) => ['forward', `${name}/${address}`, path`/networks/${name}/forwards`],
  'networks/*/load-balancers/*': (name, address) => ['load balancer', `${name}/${address}`, path`/networks/${name}/load-balancers`],
  'networks/*/peers/*': (name, peer) => ['network peer', `${name}/${peer}`, path`/networks/${name}`],
  'network-acls/*': (name) => ['ACL', name, path`/network-acls/${name}`],
  'network-address-sets/*': (name) => ['address set', name],
  'network-integrations/*': (name) => ['network integration', name],
  'network-zones/*': (name) => ['network zone', name],
  'network-zones/*/records/*': (zone, name) => ['DNS record', `${name}.${zone}`],
  'x-route-certificates/*': (fingerprint) => ['route certificate', fingerprint.slice(0, 12), '/routes/certificates'],
  'images/*': (fingerprint) => ['image', fingerprint.slice(0, 12), path`/images/${fingerprint}`],
  'images/aliases/*': (name) => ['image alias', name, '/images'],
  'profiles/*': (name) => ['profile', name, path`/profiles/${name}`],
  'projects/*': (name) => ['project', name, path`/projects/${name}`],
  'cluster/members/*': (name) => ['member', name, path`/cluster/${name}`],
  'cluster/groups/*': (name) => ['cluster group', name],
  'x-backup-repositories/*': (name) => ['repository', name, path`/backups/${name}`],
  'x-backup-repositories/*/backups/*': (name, id) => ['backup', `${name}/${id.slice(0, 12)}`, path`/backups/${name}`],
  'x-notification-targets/*': (name) => ['notification target', name, '/protection/notifications'],
  'x-auth/groups/*': (name) => ['group', name, path`/access/groups/${name}`],
  'x-auth/tokens/*': (name) => ['token', name, '/access/tokens'],
  'x-shares/*': (name) => ['colleague', name],
  'x-auth/logins/*': (id) => ['login', id],
  'x-auth/passkeys/*': (id) => ['passkey', id],
  'certificates/*': (fingerprint) => ['certificate', fingerprint.slice(0, 12), '/access/certificates'],
  'operations/*': (id) => ['operation', id, '/operations'],
  'warnings/*': (id) => ['warning', id, '/warnings'],
};

/** The longest pattern that matches the start of a path counts. */
const PATTERNS = Object.entries(KINDS)
  .map(([pattern, describe]) => [pattern.split('/'), describe] as const)
  .toSorted(([a], [b]) => b.length - a.length);

export function entityOf(url: string): Entity {
  const [address = '', key] = url.split('#');
  const [pathname = '', search = ''] = address.split('?');
  const parts = pathname.split('/').slice(2).map(decoded);
  const query = new URLSearchParams(search);
  const project = query.get('project') || 'default';
  if (key !== undefined && parts.length === 0) return { kind: 'setting', name: key, project, page: '/settings' };
  for (const [wanted, describe] of PATTERNS) {
    if (!wanted.every((part, index) => (part === '*' ? Boolean(parts[index]) : part === parts[index]))) continue;
    const [kind, name, page] = describe(...parts.filter((_part, index) => wanted[index] === '*'));
    const target = wanted[0] === 'storage-pools' && kind !== 'pool' ? (query.get('target') ?? undefined) : undefined;
    return { kind, name, project, page: page && appendQuery(page, { project: query.get('project') ?? 'default', target }) };
  }
  return {
    kind: (parts[0] ?? '').replace(/^x-|s$/g, '').replaceAll('-', ' ') || 'server',
    name: parts.at(-1) ?? '',
    project,
    page: undefined,
  };
}

function decoded(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return part;
  }
}
