import type { IncomingMessage } from 'node:http';
import { isTrue } from '@incus/api/values/go-text.js';
import { DEFAULT_PROJECT } from '../caller.js';
import { type Entitlement, type ObjectType, projectObject } from '../entitlements.js';
import type { GrantedRoles } from '../granted-roles.js';
import { type Need, needOf } from '../needs.js';
import { belongsToServer } from './openfga-object.js';

/** "On which objects of this type does the person have this entitlement?" Each is one call to OpenFGA. */
export type Question = `${Entitlement} ${ObjectType}`;

const NETWORK_USERS: readonly Question[] = ['can_view network', 'can_view profile', 'can_view instance'];
const OPERATIONS: readonly Question[] = ['can_view_privileged_events server', 'can_view_operations project'];

/** What services ask beyond the need of the path, by collection: for `used_by`, filters and hidden fields. */
const ALWAYS: Readonly<Record<string, readonly Question[]>> = {
  '': ['can_view_sensitive server', 'can_edit server'],
  certificates: ['can_view certificate', 'can_edit certificate', 'can_create_certificates server'],
  cluster: ['can_view instance', 'can_view project'],
  events: [...OPERATIONS, 'can_view_events project'],
  images: ['can_view image'],
  'network-acls': NETWORK_USERS,
  'network-allocations': NETWORK_USERS,
  'network-integrations': ['can_edit network_integration'],
  'network-zones': ['can_view network_zone', 'can_edit network_zone', ...NETWORK_USERS],
  networks: ['can_edit network', ...NETWORK_USERS],
  operations: [...OPERATIONS, 'can_create_instances project'],
  profiles: ['can_view instance'],
  projects: ['can_view project'],
  'storage-pools': [
    'can_view_sensitive server',
    'can_edit storage_pool',
    'can_view instance',
    'can_view image',
    'can_view profile',
    'can_view storage_volume',
    'can_view storage_bucket',
  ],
  'x-auth': ['can_edit server'],
  'x-protection': ['can_edit server'],
};

const INSTANCE_FILES: readonly Question[] = ['can_access_files instance', 'can_edit instance'];
const VOLUME_FILES: readonly Question[] = ['can_access_files storage_volume', 'can_edit storage_volume'];

/** The same for the sources and targets of copies and moves, which the body of a POST names. */
const FOR_COPIES: Readonly<Record<string, readonly Question[]>> = {
  images: INSTANCE_FILES,
  instances: [
    ...INSTANCE_FILES,
    'can_view image',
    'can_create_instances project',
    'can_create_storage_volumes project',
    'can_override_cluster_target_restriction server',
  ],
  'storage-pools': [...VOLUME_FILES, 'can_view project', 'can_create_storage_volumes project'],
};

/** For objects that a configuration starts to use. An operator of the project may use them all. */
const REFERENCES: readonly Question[] = [
  'can_create_instances project',
  'can_create_networks project',
  'can_view profile',
  'can_view network',
  'can_view network_acl',
  'can_view network_zone',
];

/** What OpenFGA must have answered before a request is served, beside the person's roles. */
export function questionsFor({ method = 'GET', url = '' }: Pick<IncomingMessage, 'method' | 'url'>, roles: GrantedRoles): Question[] {
  const [, pathText = '', search] = /^([^?#]*)(?:\?([^#]*))?/.exec(url) ?? [];
  const [version, ...path] = segmentsOf(pathText);
  if (version !== '1.0') return [];
  const [collection = ''] = path;
  const reads = method === 'GET' || method === 'HEAD';
  const query = new URLSearchParams(search);
  const project = isTrue(query.get('all-projects')) ? '' : query.get('project') || DEFAULT_PROJECT;
  const need = needOf(method, path, reads);
  const own: Question[] = need === undefined || isMetByRoles(need, project, roles) ? [] : [`${need.entitlement} ${need.type}`];
  const listed = (table: typeof ALWAYS): readonly Question[] => (Object.hasOwn(table, collection) ? table[collection] : undefined) ?? [];
  const questions = [...own, ...listed(ALWAYS)];
  // It decides whether secret keys are shown.
  if (collection === 'storage-pools' && path[2] === 'buckets') questions.push('can_edit storage_bucket');
  const readsConfig = reads && (path.length <= 2 || path[2] === 'snapshots');
  if (readsConfig && collection === 'instances' && !roles.hasRole('user', projectObject(project))) questions.push(...INSTANCE_FILES);
  if (readsConfig && collection === 'profiles') questions.push('can_edit profile', 'can_create_instances project');
  // Below an instance, only a rebuild and a fork concern other objects.
  const isFork = collection === 'instances' && path[2] === 'x-forks';
  if (reads || method === 'DELETE' || (collection === 'instances' && path.length > 2 && path[2] !== 'rebuild' && !isFork)) return questions;
  // Its run sends further requests with these answers.
  if (collection === 'x-protection') questions.push(...INSTANCE_FILES, 'can_view instance', 'can_view network', 'can_edit network');
  if (method === 'POST') questions.push(...listed(FOR_COPIES));
  if (collection === 'instances' || collection === 'profiles') questions.push(...VOLUME_FILES);
  const hasReferences = ['instances', 'profiles', 'networks'].includes(collection);
  if (hasReferences && !roles.hasRole('operator', projectObject(project))) questions.push(...REFERENCES);
  return questions;
}

/** Spares the members of a large project a list of everything in it. Objects of a feature may be in the default project instead. */
function isMetByRoles({ entitlement, type, name, feature }: Need, project: string, roles: GrantedRoles): boolean {
  if (feature !== undefined || belongsToServer(type)) return false;
  return roles.allows(entitlement, { type, project: type === 'project' ? name || project : project, name: '' });
}

/** A path that cannot be decoded is refused later. */
function segmentsOf(path: string): string[] {
  try {
    return path
      .split('/')
      .filter((segment) => segment !== '')
      .map(decodeURIComponent);
  } catch {
    return [];
  }
}
