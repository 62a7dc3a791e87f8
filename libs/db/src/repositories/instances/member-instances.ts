/** Selections among the instances of a member, for work that is repeated and concerns few of them. Reading all records costs far more. */
import { EXIT_STATUS_KEY } from '@incus/api/instances/restart-policy.js';
import type { View } from '../../store/store.js';
import { type InstanceRecord, instanceTypeOf, listInstancesByIds } from './instances.repository.js';

export type InstanceIdentity = Pick<InstanceRecord, 'id' | 'project' | 'name' | 'type'>;

/** Sorted by project and name. */
export const identitiesOfMember = (view: View, nodeId: number): InstanceIdentity[] =>
  view
    .all<Omit<InstanceIdentity, 'type'> & { readonly type: number }>(
      `SELECT i.id, pr.name AS project, i.name, i.type FROM instances i JOIN projects pr ON pr.id = i.project_id
       WHERE i.node_id = ? ORDER BY pr.name, i.name`,
      nodeId,
    )
    .map(({ id, project, name, type }) => ({ id, project, name, type: instanceTypeOf(type) }));

const idsWhere = (view: View, nodeId: number, condition: string, ...params: readonly string[]): number[] =>
  view.all<{ id: number }>(`SELECT i.id FROM instances i WHERE i.node_id = ? AND (${condition})`, nodeId, ...params).map(({ id }) => id);

const WAS_STARTED = `EXISTS (SELECT 1 FROM instances_config WHERE instance_id = i.id AND key = 'volatile.last_state.power' AND value = 'RUNNING')`;

const HAS_KEY = `EXISTS (SELECT 1 FROM instances_config WHERE instance_id = i.id AND key = ?)
  OR i.id IN (SELECT instance_id FROM instances_profiles WHERE profile_id IN (SELECT profile_id FROM profiles_config WHERE key = ?))`;

const HAS_HOST_SOURCE = `i.id IN (
  SELECT d.instance_id FROM instances_devices d JOIN instances_devices_config c ON c.instance_device_id = d.id
    WHERE c.key = 'source' AND c.value GLOB '/*'
  UNION SELECT instance_id FROM instances_profiles WHERE profile_id IN (
    SELECT d.profile_id FROM profiles_devices d JOIN profiles_devices_config c ON c.profile_device_id = d.id
      WHERE c.key = 'source' AND c.value GLOB '/*'))`;

/** Those that are recorded as running. */
export const startedIds = (view: View, nodeId: number): number[] => idsWhere(view, nodeId, WAS_STARTED);

const HAS_FAILED = `EXISTS (SELECT 1 FROM instances_config WHERE instance_id = i.id AND key = ? AND value NOT IN ('', '0'))`;

/** Application containers whose command has ended by itself with an error. */
export const crashedIds = (view: View, nodeId: number): number[] => idsWhere(view, nodeId, HAS_FAILED, EXIT_STATUS_KEY);

/** Those that have the key, or have a profile with it. */
export const instancesWithKey = (view: View, nodeId: number, key: string): InstanceRecord[] =>
  listInstancesByIds(view, idsWhere(view, nodeId, HAS_KEY, key, key));

/** Those that have a device whose source is a path of the host, or have a profile with one. */
export const instancesWithHostSources = (view: View, nodeId: number): InstanceRecord[] =>
  listInstancesByIds(view, idsWhere(view, nodeId, HAS_HOST_SOURCE));
