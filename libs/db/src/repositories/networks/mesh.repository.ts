/** The ports and tunnel endpoints of mesh networks. SQL instead of TypeORM, because the store's rules are synchronous. */
import { MESH_NETWORK_TYPE } from '@incus/api/networks/network-types.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { NETWORK_NAME_KEY } from '@incus/api/server/stack.js';
import type { Tx, View } from '../../store/store.js';
import { parseConfig } from '../core/config-rows.js';

export interface MeshRecord {
  readonly id: number;
  readonly project: string;
  readonly name: string;
  /** The keys that decide which addresses its ports get. */
  readonly config: ConfigMap;
}

/** A NIC on a mesh network, or a member's own presence there. */
export interface MeshPortRecord {
  readonly networkId: number;
  readonly nodeId: number;
  /** Null for the port of a member, which has no device and no names. */
  readonly instanceId: number | null;
  readonly device: string;
  /** The instance's name. */
  readonly name: string;
  /** The DNS label of the instance's project. Empty in the network's own project. */
  readonly subdomain: string;
  /** The NIC's `dns.aliases`. */
  readonly aliases: string;
  readonly hwaddr: string;
  readonly ipv4: string | null;
  readonly ipv6: string | null;
}

/** Where a member receives tunnel packets. Each member writes its own. */
export interface MeshEndpoint {
  readonly nodeId: number;
  /** Empty on a server that is in no cluster. */
  readonly address: string;
  /** Of the interface with that address. */
  readonly mtu: number;
  /** For WireGuard. Empty on a member that cannot encrypt. */
  readonly publicKey: string;
}

export const hasMeshes = (view: View): boolean => view.get('SELECT 1 FROM networks WHERE type = ?', MESH_NETWORK_TYPE.code) !== undefined;

const MESHES = `SELECT n.id, p.name AS project, n.name,
    (SELECT json_group_object(key, value) FROM (SELECT key, value FROM networks_config WHERE network_id = n.id AND key IN
      ('ipv4.address', 'ipv4.dhcp', 'ipv4.dhcp.ranges', 'ipv6.address', 'ipv6.dhcp', 'ipv6.dhcp.ranges', 'ipv6.dhcp.stateful',
       'ipv6.ra', 'dns.mode', '${NETWORK_NAME_KEY}') ORDER BY key)) AS config
  FROM networks n JOIN projects p ON p.id = n.project_id WHERE n.type = ${MESH_NETWORK_TYPE.code}`;

function meshWhere(view: View, condition: string, ...params: (string | number)[]): MeshRecord | undefined {
  const row = view.get<Omit<MeshRecord, 'config'> & { config: string }>(`${MESHES} AND ${condition}`, ...params);
  return row && { ...row, config: parseConfig(row.config) };
}

export const findMesh = (view: View, project: string, name: string): MeshRecord | undefined =>
  meshWhere(view, 'p.name = ? AND n.name = ?', project, name);

export const findMeshById = (view: View, id: number): MeshRecord | undefined => meshWhere(view, 'n.id = ?', id);

/** The IDs of the members that have a network. */
export const listMeshNodes = (view: View, networkId: number): number[] =>
  view.all<{ id: number }>('SELECT node_id AS id FROM networks_nodes WHERE network_id = ? ORDER BY node_id', networkId).map(({ id }) => id);

const PORTS = `SELECT network_id AS networkId, node_id AS nodeId, instance_id AS instanceId, device, name, subdomain, aliases, hwaddr, ipv4, ipv6
  FROM mesh_ports`;

/** The ports of a network's NICs. @param hwaddrs Default: all. */
export const listNicPorts = (view: View, networkId: number, hwaddrs?: readonly string[]): MeshPortRecord[] =>
  hwaddrs === undefined
    ? view.all(`${PORTS} WHERE network_id = ? AND instance_id IS NOT NULL ORDER BY hwaddr`, networkId)
    : view.all(
        `${PORTS} WHERE network_id = ? AND hwaddr IN (SELECT value FROM json_each(?)) AND +instance_id IS NOT NULL ORDER BY hwaddr`,
        networkId,
        JSON.stringify(hwaddrs),
      );

export const listMemberPorts = (view: View, networkId: number): MeshPortRecord[] =>
  view.all(`${PORTS} WHERE instance_id IS NULL AND network_id = ? ORDER BY node_id`, networkId);

export const listMacsOfProject = (view: View, networkId: number, projectId: number): string[] =>
  view
    .all<{ hwaddr: string }>(
      `SELECT p.hwaddr FROM instances i CROSS JOIN mesh_ports p ON p.instance_id = i.id AND p.network_id = ?
       WHERE i.project_id = ? ORDER BY p.hwaddr`,
      networkId,
      projectId,
    )
    .map(({ hwaddr }) => hwaddr);

export const listPortsOfInstance = (view: View, instanceId: number): MeshPortRecord[] =>
  view.all(`${PORTS} WHERE instance_id = ? ORDER BY device`, instanceId);

/** @param value In lower case, or in the canonical form of an IP address. */
export const findPortWith = (
  view: View,
  networkId: number,
  column: 'hwaddr' | 'ipv4' | 'ipv6',
  value: string,
): MeshPortRecord | undefined => view.get(`${PORTS} WHERE network_id = ? AND ${column} = ?`, networkId, value);

export const listPortAddresses = (view: View, networkId: number, column: 'ipv4' | 'ipv6'): string[] =>
  view
    .all<{ address: string }>(`SELECT ${column} AS address FROM mesh_ports WHERE network_id = ? AND ${column} IS NOT NULL`, networkId)
    .map(({ address }) => address);

/** Inserts a port, or replaces the one with its MAC address. */
export function putPort(tx: Tx, port: MeshPortRecord): void {
  const { networkId, hwaddr, nodeId, instanceId, device, name, subdomain, aliases, ipv4, ipv6 } = port;
  const values = [nodeId, instanceId, device, name, subdomain, aliases, ipv4, ipv6, networkId, hwaddr];
  const columns = 'node_id, instance_id, device, name, subdomain, aliases, ipv4, ipv6';
  if (tx.run(`UPDATE mesh_ports SET (${columns}) = (?, ?, ?, ?, ?, ?, ?, ?) WHERE network_id = ? AND hwaddr = ?`, ...values).changes > 0)
    return;
  tx.run(
    `INSERT INTO mesh_ports (id, ${columns}, network_id, hwaddr) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)`,
    tx.nextId('mesh_ports'),
    ...values,
  );
}

export const deletePort = (tx: Tx, { networkId, hwaddr }: Pick<MeshPortRecord, 'networkId' | 'hwaddr'>): void =>
  void tx.run('DELETE FROM mesh_ports WHERE network_id = ? AND hwaddr = ?', networkId, hwaddr);

/** The instances that a row of `instances_devices_config`, `profiles_devices` or `profiles_devices_config` belongs to. */
export function instancesOfRow(view: View, column: 'instance_device_id' | 'profile_id' | 'profile_device_id', id: number): number[] {
  const queries = {
    instance_device_id: 'SELECT instance_id AS id FROM instances_devices WHERE id = ?',
    profile_id: 'SELECT instance_id AS id FROM instances_profiles WHERE profile_id = ?',
    profile_device_id: `SELECT u.instance_id AS id FROM profiles_devices d JOIN instances_profiles u ON u.profile_id = d.profile_id WHERE d.id = ?`,
  };
  return view.all<{ id: number }>(queries[column], id).map((row) => row.id);
}

/** DNS ignores case, so only the oldest of such projects can have its name as a label. */
export const hasOlderNamesake = (view: View, project: string): boolean =>
  view.get('SELECT 1 FROM projects WHERE name = ? COLLATE NOCASE AND id < (SELECT id FROM projects WHERE name = ?)', project, project) !==
  undefined;

export const listMeshEndpoints = (view: View): MeshEndpoint[] =>
  view.all('SELECT node_id AS nodeId, address, mtu, public_key AS publicKey FROM mesh_endpoints ORDER BY node_id');

export function putMeshEndpoint(tx: Tx, { nodeId, address, mtu, publicKey }: MeshEndpoint): void {
  const values = [address, mtu, publicKey, nodeId];
  if (tx.run('UPDATE mesh_endpoints SET address = ?, mtu = ?, public_key = ? WHERE node_id = ?', ...values).changes > 0) return;
  tx.run(
    'INSERT INTO mesh_endpoints (id, address, mtu, public_key, node_id) VALUES (?, ?, ?, ?, ?)',
    tx.nextId('mesh_endpoints'),
    ...values,
  );
}
