import { networkTypeOfCode } from '@incus/api/networks/network-types.js';
import type { View } from '../../store/store.js';
import { NIC } from './networks.repository.js';
import { effectiveProject } from '../projects/projects.repository.js';

/** NIC options that a firewall enforces. */
const KEYS = ['security.acls', 'security.mac_filtering', 'security.ipv4_filtering', 'security.ipv6_filtering'];

const wanted = (table: string, owner: string): string =>
  `EXISTS (SELECT 1 FROM ${table} WHERE ${owner} = d.id AND key IN (${KEYS.map((key) => `'${key}'`).join(', ')}) AND value <> '')`;
const networkOf = (table: string, owner: string): string =>
  `IFNULL((SELECT value FROM ${table} WHERE ${owner} = d.id AND key = 'network'), '') AS network`;

/**
 * Lists a member's instances whose NICs, own or inherited, may need rules in its firewall. NICs on a network that enforces their
 * rules itself do not count.
 * @param only The ID of the one instance to look at.
 */
export function listFilteredInstances(view: View, nodeId: number, only?: number): number[] {
  const own = only === undefined ? 'i.node_id = ?' : '+i.node_id = ? AND i.id = ?';
  const params = only === undefined ? [nodeId] : [nodeId, only];
  const nics = view.all<{ readonly id: number; readonly project: string; readonly network: string }>(
    `SELECT i.id, pr.name AS project, ${networkOf('instances_devices_config', 'instance_device_id')}
       FROM instances i JOIN projects pr ON pr.id = i.project_id JOIN instances_devices d ON d.instance_id = i.id AND d.type = ${NIC}
       WHERE ${own} AND ${wanted('instances_devices_config', 'instance_device_id')}
     UNION
     SELECT i.id, pr.name AS project, ${networkOf('profiles_devices_config', 'profile_device_id')}
       FROM instances i JOIN projects pr ON pr.id = i.project_id JOIN instances_profiles u ON u.instance_id = i.id
       JOIN profiles_devices d ON d.profile_id = u.profile_id AND d.type = ${NIC}
       WHERE ${own} AND ${wanted('profiles_devices_config', 'profile_device_id')}`,
    ...params,
    ...params,
  );
  if (nics.length === 0) return [];
  const networks = view.all<{ readonly project: string; readonly name: string; readonly type: number }>(
    'SELECT pr.name AS project, n.name, n.type FROM networks n JOIN projects pr ON pr.id = n.project_id',
  );
  const selfFiltering = new Set(
    networks.filter(({ type }) => !networkTypeOfCode(type).nicFiltersOnHost).map(({ project, name }) => `${project}/${name}`),
  );
  const owners = new Map([...new Set(nics.map(({ project }) => project))].map((name) => [name, effectiveProject(view, name, 'networks')]));
  return [...new Set(nics.filter((nic) => !selfFiltering.has(`${owners.get(nic.project) ?? ''}/${nic.network}`)).map(({ id }) => id))];
}

export const anyNetworkHasAcls = (view: View): boolean =>
  view.get("SELECT 1 FROM networks_config WHERE key = 'security.acls' AND value <> ''") !== undefined;
