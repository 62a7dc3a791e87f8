import type { ProjectFeature } from '@incus/db/repositories/projects/projects.repository.js';
import type { Entitlement, ObjectType } from './entitlements.js';

/** What a request takes, as far as its method and path say. Projects that a body names are judged where it is read. */
export interface Need {
  readonly entitlement: Entitlement;
  readonly type: ObjectType;
  /** Empty: all of the type, in the project of the request. */
  readonly name: string;
  /** Under which feature projects have their own instead of the default project's. Undefined: always, or not in a project. */
  readonly feature?: ProjectFeature | undefined;
  /** Where the feature is off, a project uses the default project's: who has such a project may look at one there by name. */
  readonly isInherited?: boolean;
  /** A collection, in the contract's words about refusals. */
  readonly isList?: boolean;
  /** A list that leaves out by itself what the caller must not see: it can be asked for all projects at once. */
  readonly isFiltered?: boolean;
}

const ofServer = (entitlement: Entitlement): Need => ({ entitlement, type: 'server', name: 'incus' });

/** What an unknown path takes: whatever is served one day without being thought of here is for administrators. */
const EVERYTHING = ofServer('can_edit');

/** Below `x-auth`: everybody has their own, and the services decide about those of others. */
const OWN_LOGINS: ReadonlySet<string> = new Set([
  'methods',
  'login',
  'login-links',
  'logins',
  'passkeys',
  'recovery-codes',
  'client-tokens',
]);

/**
 * @param path Decoded segments below /1.0. @param reads Whether the request only looks.
 * @returns Undefined for what every caller we know may ask: what it is shown or refused is decided where it is served.
 */
export function needOf(method: string, path: readonly string[], reads: boolean): Need | undefined {
  const [collection = '', name = ''] = path;
  const isList = path.length <= 1;
  switch (collection) {
    case 'certificates':
    case 'operations':
    case 'x-operations':
      return undefined;
    case 'x-auth':
      return (name === 'self' && reads) || OWN_LOGINS.has(name) ? undefined : EVERYTHING;
    case '':
    case 'metadata':
    case 'cluster':
      return ofServer(reads ? 'can_view' : 'can_edit');
    case 'resources':
      return ofServer(reads ? 'can_view_resources' : 'can_edit');
    case 'warnings':
      return ofServer(reads ? 'can_view_sensitive' : 'can_edit');
    case 'network-integrations':
      if (isList && !reads) return ofServer('can_create_network_integrations');
      return { entitlement: reads ? 'can_view' : 'can_edit', type: 'network_integration', name };
    case 'projects':
      if (isList) return reads ? undefined : ofServer('can_create_projects');
      return { entitlement: reads && path[2] !== 'access' ? 'can_view' : 'can_edit', type: 'project', name };
    case 'events':
      return { entitlement: 'can_view_events', type: 'project', name: '', isFiltered: true };
    case 'metrics':
      return { entitlement: 'can_view', type: 'instance', name: '' };
    case 'instances':
      if (isList && method === 'POST') return create('can_create_instances', undefined);
      return { entitlement: ofInstance(path.slice(2), reads, isList), type: 'instance', name, isList, isFiltered: isList };
    case 'x-image-updates':
    case 'x-instances':
    case 'x-routes':
    case 'x-route-log':
    case 'x-instance-glances':
      return reads ? { entitlement: 'can_view', type: 'instance', name: '', isList: true, isFiltered: true } : EVERYTHING;
    case 'x-backup-jobs':
      return reads ? { entitlement: 'can_view', type: 'instance', name: '', isList: true, isFiltered: true } : EVERYTHING;
    case 'x-backup-repositories':
      return path[2] === 'backups' || path[2] === 'drills' || (reads && path.length <= 2) ? undefined : EVERYTHING;
    case 'x-plans':
      if (name === 'import') return create('can_create_instances', undefined);
      // The plan judges each of its objects.
      return name === 'apply' ? undefined : EVERYTHING;
    case 'x-apply':
      // Each request of the run is judged.
      return undefined;
    case 'x-stack-layouts':
      return { entitlement: 'can_view', type: 'project', name: '' };
    case 'x-protection':
    case 'x-stacks':
      // The services judge each object of a change.
      return reads
        ? { entitlement: 'can_view', type: 'instance', name: '', isList: true, isFiltered: true }
        : { entitlement: 'can_view', type: 'project', name: '' };
    case 'x-route-ca':
      return reads ? ofServer('can_view') : EVERYTHING;
    case 'x-route-locks':
    case 'x-route-certificates':
    case 'x-route-orders':
      // A certificate or a kept lock concerns the routes of all instances of the project.
      return reads
        ? { entitlement: 'can_view', type: 'instance', name: '', isList, isFiltered: isList }
        : { entitlement: 'can_edit', type: 'instance', name: '' };
    case 'x-instance-ends':
      return reads ? { entitlement: 'can_view', type: 'instance', name } : EVERYTHING;
    case 'x-replication':
      return { entitlement: reads ? 'can_view' : 'can_edit', type: 'instance', name, isList, isFiltered: isList };
    case 'x-usage':
      if (!reads) return EVERYTHING;
      // The load of a server over time shows what other tenants do.
      return name === 'instances' ? { entitlement: 'can_view', type: 'instance', name: path[2] ?? '' } : ofServer('can_view_sensitive');
    case 'profiles':
      return owned('profile', 'can_create_profiles', { name, isList, reads, feature: 'profiles', isInherited: true, isFiltered: isList });
    case 'images':
      return ofImages(method, path, reads);
    case 'x-image-catalog':
      // It makes the server connect to an image server, as the creation of an instance does.
      return create('can_create_instances', undefined);
    case 'networks':
      // Leases are of instances, which nobody inherits.
      return owned('network', 'can_create_networks', {
        ...{ name, isList, reads, feature: 'networks', isFiltered: isList },
        isInherited: path[2] !== 'leases',
      });
    case 'network-acls':
      return owned('network_acl', 'can_create_network_acls', { name, isList, reads, feature: 'networks' });
    case 'network-address-sets':
      return owned('network_address_set', 'can_create_network_address_sets', { name, isList, reads, feature: 'networks' });
    case 'network-allocations':
      return owned('network', 'can_create_networks', { name: '', isList, reads, feature: 'networks' });
    case 'network-zones':
      return owned('network_zone', 'can_create_network_zones', {
        ...{ name, isList, reads, feature: 'networks.zones', isFiltered: isList },
        isInherited: true,
      });
    case 'storage-pools':
      if (isList) return ofServer(reads ? 'can_view' : 'can_create_storage_pools');
      return ofPool(name, path.slice(2), reads);
    default:
      return EVERYTHING;
  }
}

/** Creations are allowed by the project that will have the object. */
const create = (entitlement: Entitlement, feature: ProjectFeature | undefined): Need => ({
  entitlement,
  type: 'project',
  name: '',
  feature,
});

function owned(
  type: ObjectType,
  creation: Entitlement,
  { reads, ...need }: Omit<Need, 'entitlement' | 'type'> & { readonly reads: boolean },
): Need {
  if (need.isList === true && !reads) return create(creation, need.feature);
  return { ...need, type, entitlement: reads ? 'can_view' : 'can_edit' };
}

/** @param path What follows the name. */
function ofInstance(path: readonly string[], reads: boolean, isList: boolean): Entitlement {
  if (isList) return reads ? 'can_view' : 'can_update_state';
  switch (path[0]) {
    case 'files':
    case 'x-forks':
      return 'can_access_files';
    case 'nbd':
      return 'can_connect_nbd';
    case 'sftp':
      return 'can_connect_sftp';
    case 'port-forward':
      return 'can_connect_tcp';
    case 'x-commands':
    case 'x-ready':
    case 'exec':
      return 'can_exec';
    case 'console':
    case 'x-egress':
    case 'x-output':
      return 'can_access_console';
    case 'logs':
      // Recorded output of commands is for those who may run them.
      return reads ? (path[1] === 'exec-output' ? 'can_exec' : 'can_view') : 'can_edit';
    case 'state':
      return reads ? 'can_view' : 'can_update_state';
    case 'snapshots':
      return reads ? 'can_view' : 'can_manage_snapshots';
    case 'backups':
      return reads && path[2] !== 'export' ? 'can_view' : 'can_manage_backups';
    case 'nvram':
    case 'debug':
      return 'can_edit'; // UEFI variables and memory hold secrets
    default:
      return reads ? 'can_view' : 'can_edit';
  }
}

function ofImages(method: string, [, first = '', second = '']: readonly string[], reads: boolean): Need {
  const common = { reads, feature: 'images', isInherited: true } as const;
  // A project may give up an image that it has cached in `default`. `ImagesService` judges all other images of `default`.
  if (method === 'DELETE' && /^[0-9a-f]+$/.test(first) && second === '') return { entitlement: 'can_edit', type: 'image', name: first };
  if (first !== 'aliases')
    return owned('image', 'can_create_images', { ...common, name: first, isList: first === '', isFiltered: first === '' });
  return owned('image_alias', 'can_create_image_aliases', { ...common, name: second, isList: second === '' });
}

/** @param path What follows the name of the pool. */
function ofPool(pool: string, path: readonly string[], reads: boolean): Need {
  const [kind, type = '', volume = '', below = '', , action = ''] = path;
  if (kind === 'buckets') {
    const name = type === '' ? '' : `${pool}/${type}`;
    const isList = type === '';
    const need = owned('storage_bucket', 'can_create_storage_buckets', {
      name,
      isList,
      reads,
      feature: 'storage.buckets',
      isInherited: true,
      isFiltered: isList,
    });
    // A backup has the objects and the secret keys. The model of Incus has no entitlement for the backups of buckets.
    return path[4] === 'export' ? { ...need, entitlement: 'can_edit' } : need;
  }
  if (kind !== 'volumes') return { entitlement: reads ? 'can_view' : 'can_edit', type: 'storage_pool', name: pool };
  const ofAnInstance = type === 'container' || type === 'virtual-machine';
  const feature = ofAnInstance ? undefined : 'storage.volumes';
  const isList = volume === '';
  const name = isList ? '' : `${pool}/${type}/${volume}`;
  const need = owned('storage_volume', 'can_create_storage_volumes', {
    ...{ name, isList, reads, feature, isInherited: !ofAnInstance },
    isFiltered: isList,
  });
  return isList ? need : { ...need, entitlement: ofVolume(below, action, reads) };
}

function ofVolume(below: string, action: string, reads: boolean): Entitlement {
  if (below === 'files') return 'can_access_files';
  if (below === 'nbd') return 'can_connect_nbd';
  if (below === 'sftp') return 'can_connect_sftp';
  if (below === 'backups' && (!reads || action === 'export')) return 'can_manage_backups';
  if (below === 'snapshots' && !reads) return 'can_manage_snapshots';
  return reads ? 'can_view' : 'can_edit';
}
