import { setImmediate as turn } from 'node:timers/promises';
import type { AuthEntitlements } from '@incus/api/access/auth-login.js';
import type { ProjectFeature } from '@incus/db/repositories/projects/projects.repository.js';
import { authorizerOf } from '../core/access/authorizer.js';
import type { Caller } from '../core/access/caller.js';
import { type EffectiveProject, meets } from '../core/access/decide.js';
import { type Entitlement, FEATURE_OF, MODEL, type ObjectRef, type ObjectType, SERVER } from '../core/access/entitlements.js';
import type { Need } from '../core/access/needs.js';
import { OpenFgaAuthorizer } from '../core/access/openfga/openfga-authorizer.js';
import type { Question } from '../core/access/openfga/openfga-questions.js';

const TYPES = Object.keys(MODEL) as readonly ObjectType[];
const entitlementsOfType = (type: ObjectType): Entitlement[] => Object.keys(MODEL[type]) as Entitlement[];

const CREATED: Readonly<Partial<Record<Entitlement, ObjectType>>> = {
  can_create_image_aliases: 'image_alias',
  can_create_images: 'image',
  can_create_network_acls: 'network_acl',
  can_create_network_address_sets: 'network_address_set',
  can_create_network_zones: 'network_zone',
  can_create_networks: 'network',
  can_create_profiles: 'profile',
  can_create_storage_buckets: 'storage_bucket',
  can_create_storage_volumes: 'storage_volume',
};

/**
 * What a caller may do with every object of each type in its project, by the decision that its requests get.
 * @param object The entry of its type is for this object alone.
 */
export async function entitlementsOf(
  caller: Caller,
  object: ObjectRef | undefined,
  effective: EffectiveProject,
): Promise<AuthEntitlements> {
  const authorizer = authorizerOf(caller);
  if (authorizer instanceof OpenFgaAuthorizer) {
    // Roles alone decide about all objects of a type.
    const named = TYPES.filter((type) => type === 'server' || type === 'project' || type === object?.type);
    await authorizer.load(named.flatMap((type) => entitlementsOfType(type).map((entitlement): Question => `${entitlement} ${type}`)));
  }
  const result: AuthEntitlements = {};
  for (const type of TYPES) {
    const name = type === object?.type ? object.name : '';
    const asker = type === 'project' && name !== '' ? { ...caller, project: name, allProjects: false } : caller;
    const allowed: string[] = [];
    for (const entitlement of entitlementsOfType(type)) {
      // A scriptlet runs once for each object.
      if (caller.scriptlet !== undefined) await turn();
      if (meets(asker, needFor(entitlement, type, name), effective)) allowed.push(entitlement);
    }
    result[type] = allowed;
  }
  return result;
}

/** As `needOf` makes it from a request. */
function needFor(entitlement: Entitlement, type: ObjectType, name: string): Need {
  if (type === 'server') return { entitlement, type, name: SERVER.name };
  if (type === 'project') return { entitlement, type, name: '', feature: featureOf(CREATED[entitlement]) };
  const isOfInstance = type === 'storage_volume' && /^[^/]+\/(container|virtual-machine)\//.test(name);
  const feature = isOfInstance ? undefined : featureOf(type);
  return {
    entitlement,
    type,
    name,
    feature,
    isInherited: feature !== undefined && type !== 'network_acl' && type !== 'network_address_set',
  };
}

const featureOf = (type: ObjectType | undefined): ProjectFeature | undefined =>
  type && (FEATURE_OF as Partial<Record<ObjectType, ProjectFeature>>)[type];
