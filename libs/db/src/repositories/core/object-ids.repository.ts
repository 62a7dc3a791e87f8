import type { View } from '../../store/store.js';
import { effectiveProject, type ProjectFeature } from '../projects/projects.repository.js';

/** A kind of object whose name can be reused. */
export interface ObjectKind {
  /** Its part of a URL. */
  readonly collection: string;
  readonly noun: string;
  readonly table: string;
  /** Default: `name`. */
  readonly nameColumn?: string;
  /** The table has `PARENT/NAME`. */
  readonly hasQualifiedName?: boolean;
  readonly condition?: string;
  /** `own`, or the feature that decides whose objects a project uses. */
  readonly project?: ProjectFeature | 'own';
  /** `column` has its ID in their tables. */
  readonly children?: { readonly column: string; readonly kinds: readonly ObjectKind[] };
}

export interface ObjectRef {
  readonly kind: ObjectKind;
  readonly name: string;
  readonly parent: ObjectRef | undefined;
}

const snapshotsOf = (table: string): ObjectKind => ({ collection: 'snapshots', noun: 'snapshot', table: `${table}_snapshots` });
const exportsOf = (table: string): ObjectKind => ({
  collection: 'backups',
  noun: 'backup',
  table: `${table}_backups`,
  hasQualifiedName: true,
});

const IN_POOLS: readonly ObjectKind[] = [
  {
    collection: 'volumes/custom',
    noun: 'volume',
    table: 'storage_volumes',
    condition: 'type = 2',
    project: 'storage.volumes',
    children: { column: 'storage_volume_id', kinds: [snapshotsOf('storage_volumes'), exportsOf('storage_volumes')] },
  },
  {
    collection: 'buckets',
    noun: 'bucket',
    table: 'storage_buckets',
    project: 'storage.buckets',
    children: {
      column: 'storage_bucket_id',
      kinds: [{ collection: 'keys', noun: 'key', table: 'storage_buckets_keys' }, exportsOf('storage_buckets')],
    },
  },
];

const IN_NETWORKS: readonly ObjectKind[] = [
  { collection: 'forwards', noun: 'forward', table: 'networks_forwards', nameColumn: 'listen_address' },
  { collection: 'load-balancers', noun: 'load balancer', table: 'networks_load_balancers', nameColumn: 'listen_address' },
  { collection: 'peers', noun: 'peer', table: 'networks_peers' },
];

export const OBJECT_KINDS: readonly ObjectKind[] = [
  {
    collection: 'instances',
    noun: 'instance',
    table: 'instances',
    project: 'own',
    children: { column: 'instance_id', kinds: [snapshotsOf('instances'), exportsOf('instances')] },
  },
  { collection: 'storage-pools', noun: 'pool', table: 'storage_pools', children: { column: 'storage_pool_id', kinds: IN_POOLS } },
  {
    collection: 'networks',
    noun: 'network',
    table: 'networks',
    project: 'networks',
    children: { column: 'network_id', kinds: IN_NETWORKS },
  },
  { collection: 'network-acls', noun: 'ACL', table: 'networks_acls', project: 'networks' },
  { collection: 'network-address-sets', noun: 'address set', table: 'networks_address_sets', project: 'networks' },
  { collection: 'network-integrations', noun: 'integration', table: 'networks_integrations' },
  {
    collection: 'network-zones',
    noun: 'zone',
    table: 'networks_zones',
    project: 'networks.zones',
    children: { column: 'network_zone_id', kinds: [{ collection: 'records', noun: 'record', table: 'networks_zones_records' }] },
  },
  { collection: 'profiles', noun: 'profile', table: 'profiles', project: 'profiles' },
  { collection: 'projects', noun: 'project', table: 'projects' },
  { collection: 'cluster/members', noun: 'cluster member', table: 'nodes' },
  { collection: 'cluster/groups', noun: 'cluster group', table: 'cluster_groups' },
  { collection: 'x-auth/groups', noun: 'group', table: 'auth_groups' },
  { collection: 'x-auth/tokens', noun: 'token', table: 'auth_tokens' },
  { collection: 'x-backup-repositories', noun: 'backup repository', table: 'backup_repositories' },
  { collection: 'x-notification-targets', noun: 'notification target', table: 'notification_targets' },
];

/** @returns Several if members each have a volume, bucket or forward of that name. */
export function rowIdsOf(view: View, project: string, object: ObjectRef): number[] {
  const { sql, values } = selectionOf(view, project, object);
  return view.all<{ id: number }>(sql, ...values).map(({ id }) => id);
}

function selectionOf(view: View, project: string, { kind, name, parent }: ObjectRef): { sql: string; values: string[] } {
  const conditions = [`${kind.nameColumn ?? 'name'} = ?`];
  const values = [kind.hasQualifiedName === true ? `${parent?.name}/${name}` : name];
  if (kind.condition !== undefined) conditions.push(kind.condition);
  if (kind.project !== undefined) {
    conditions.push('project_id = (SELECT id FROM projects WHERE name = ?)');
    values.push(kind.project === 'own' ? project : effectiveProject(view, project, kind.project));
  }
  if (parent?.kind.children !== undefined) {
    const parents = selectionOf(view, project, parent);
    conditions.push(`${parent.kind.children.column} IN (${parents.sql})`);
    values.push(...parents.values);
  }
  return { sql: `SELECT id FROM ${kind.table} WHERE ${conditions.join(' AND ')}`, values };
}
