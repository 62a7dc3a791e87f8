import type { ProjectFeature } from '@incus/db/repositories/projects/projects.repository.js';

/**
 * What can be allowed on what, named as in the authorization model of Incus (its OpenFGA schema).
 *
 * Roles are ordered: each includes those before it. A role on the server counts for everything, a role on a project for all that is in it.
 */
export const ROLES = ['viewer', 'user', 'operator', 'manager', 'admin'] as const;
export type Role = (typeof ROLES)[number];

export type ObjectType =
  | 'server'
  | 'certificate'
  | 'storage_pool'
  | 'network_integration'
  | 'project'
  | 'image'
  | 'image_alias'
  | 'instance'
  | 'network'
  | 'network_acl'
  | 'network_address_set'
  | 'network_zone'
  | 'profile'
  | 'storage_bucket'
  | 'storage_volume';

/** The feature under which a project has its own objects of a type, instead of those of the default project. */
export const FEATURE_OF = {
  image: 'images',
  image_alias: 'images',
  network: 'networks',
  network_acl: 'networks',
  network_address_set: 'networks',
  network_zone: 'networks.zones',
  profile: 'profiles',
  storage_bucket: 'storage.buckets',
  storage_volume: 'storage.volumes',
} as const satisfies Partial<Record<ObjectType, ProjectFeature>>;

/** Something that rights are about. */
export interface ObjectRef {
  readonly type: ObjectType;
  /** Empty for what belongs to the server, and for "in every project". */
  readonly project: string;
  /** Empty for "all of this type". Volumes and buckets: with their pool, `POOL/TYPE/NAME` and `POOL/NAME`. */
  readonly name: string;
}

export const SERVER: ObjectRef = { type: 'server', project: '', name: 'incus' };
export const projectObject = (name: string): ObjectRef => ({ type: 'project', project: name, name });

/** The least role that each entitlement takes; `authenticated`: every caller we know. */
type Needed = Readonly<Record<string, Role | 'authenticated'>>;

const OWNED = { can_view: 'viewer', can_edit: 'operator' } as const;

export const MODEL = {
  server: {
    can_view: 'authenticated',
    can_view_metrics: 'authenticated',
    can_view_resources: 'authenticated',
    can_view_sensitive: 'viewer',
    can_create_projects: 'manager',
    can_create_storage_pools: 'manager',
    can_create_network_integrations: 'manager',
    can_override_cluster_target_restriction: 'manager',
    can_create_certificates: 'admin',
    can_view_privileged_events: 'admin',
    can_edit: 'admin',
  },
  certificate: { can_view: 'viewer', can_edit: 'admin' },
  storage_pool: { can_view: 'authenticated', can_edit: 'manager' },
  network_integration: { can_view: 'viewer', can_edit: 'manager' },
  project: {
    can_view: 'viewer',
    can_view_events: 'user',
    can_view_operations: 'user',
    can_create_image_aliases: 'operator',
    can_create_images: 'operator',
    can_create_instances: 'operator',
    can_create_network_acls: 'operator',
    can_create_network_address_sets: 'operator',
    can_create_network_zones: 'operator',
    can_create_networks: 'operator',
    can_create_profiles: 'operator',
    can_create_storage_buckets: 'operator',
    can_create_storage_volumes: 'operator',
    can_edit: 'manager',
  },
  image: OWNED,
  image_alias: OWNED,
  instance: {
    can_view: 'viewer',
    can_access_console: 'user',
    can_access_files: 'user',
    can_connect_nbd: 'user',
    can_connect_sftp: 'user',
    can_connect_tcp: 'user',
    can_exec: 'user',
    can_edit: 'operator',
    can_manage_backups: 'operator',
    can_manage_snapshots: 'operator',
    can_update_state: 'operator',
  },
  network: OWNED,
  network_acl: OWNED,
  network_address_set: OWNED,
  network_zone: OWNED,
  profile: OWNED,
  storage_bucket: OWNED,
  storage_volume: {
    ...OWNED,
    can_access_files: 'operator',
    can_connect_nbd: 'operator',
    can_connect_sftp: 'operator',
    can_manage_backups: 'operator',
    can_manage_snapshots: 'operator',
  },
} as const satisfies Readonly<Record<ObjectType, Needed>>;

export type Entitlement = { [Type in ObjectType]: keyof (typeof MODEL)[Type] }[ObjectType];

/** @returns Undefined when a type does not have the entitlement: nobody but those without limits may then. */
export const roleFor = (entitlement: Entitlement, type: ObjectType): Role | 'authenticated' | undefined =>
  (MODEL[type] as Partial<Record<Entitlement, Role | 'authenticated'>>)[entitlement];
