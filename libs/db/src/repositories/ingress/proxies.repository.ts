/** What each member reports about its proxy, and about its instances behind routes. A member writes only its own rows. */
import type { Tx, View } from '../../store/store.js';

export interface ProxyRecord {
  readonly nodeId: number;
  /** The IP address at which other members reach the proxy. Empty on a single server. */
  readonly address: string;
  /** Identifies it to other members. PEM. */
  readonly certificate: string;
  /** Empty while it is as configured. */
  readonly error: string;
  /** The hosts whose certificates HAProxy has refused, separated by commas. */
  readonly refusedHosts: string;
  /** The addresses of `ingress.address` that the member lacks, separated by commas. */
  readonly absentAddresses: string;
}

/** `closed`: the port accepts no connection. `unsupported`: no NIC is on a network that the proxy can use. */
export type RouteBackendState =
  'online' | 'starting' | 'unhealthy' | 'frozen' | 'stopping' | 'stopped' | 'closed' | 'no-address' | 'unsupported';

export interface RouteBackendRecord {
  readonly instanceId: number;
  readonly port: number;
  readonly nodeId: number;
  readonly state: RouteBackendState;
  readonly address: string;
}

export const backendKey = ({ instanceId, port }: Pick<RouteBackendRecord, 'instanceId' | 'port'>): string => `${instanceId}:${port}`;

export const listProxies = (view: View): ProxyRecord[] =>
  view.all(`SELECT node_id AS nodeId, address, certificate, error, refused_hosts AS refusedHosts, absent_addresses AS absentAddresses
    FROM ingress_proxies ORDER BY node_id`);

export const deleteProxy = (tx: Tx, nodeId: number): void => void tx.run('DELETE FROM ingress_proxies WHERE node_id = ?', nodeId);

export function putProxy(tx: Tx, { nodeId, address, certificate, error, refusedHosts, absentAddresses }: ProxyRecord): void {
  const columns = 'address, certificate, error, refused_hosts, absent_addresses';
  const values = [address, certificate, error, refusedHosts, absentAddresses, nodeId];
  if (tx.run(`UPDATE ingress_proxies SET (${columns}) = (?, ?, ?, ?, ?) WHERE node_id = ?`, ...values).changes > 0) return;
  tx.run(
    `INSERT INTO ingress_proxies (id, ${columns}, node_id) SELECT ?, ?, ?, ?, ?, ?, id FROM nodes WHERE id = ?`,
    tx.nextId('ingress_proxies'),
    ...values,
  );
}

export function routeBackendsOfInstance(view: View, id: number): RouteBackendRecord[] {
  const columns = 'instance_id AS instanceId, port, node_id AS nodeId, state, address';
  return view.all(`SELECT ${columns} FROM route_backends WHERE instance_id = ? ORDER BY port`, id);
}

/** The IDs of the instances about which a member has reported. */
export const listReportedInstances = (view: View, nodeId: number): number[] =>
  view.all<{ id: number }>('SELECT DISTINCT instance_id AS id FROM route_backends WHERE node_id = ?', nodeId).map(({ id }) => id);

/** Does nothing if the instance has moved: its row then belongs to its new member. */
export function putRouteBackend(tx: Tx, { instanceId, port, nodeId, state, address }: RouteBackendRecord): void {
  if (tx.get('SELECT 1 FROM instances WHERE id = ? AND node_id = ?', instanceId, nodeId) === undefined) return;
  const values = [nodeId, state, address, instanceId, port];
  if (tx.run('UPDATE route_backends SET (node_id, state, address) = (?, ?, ?) WHERE instance_id = ? AND port = ?', ...values).changes > 0)
    return;
  tx.run(
    'INSERT INTO route_backends (id, node_id, state, address, instance_id, port) VALUES (?, ?, ?, ?, ?, ?)',
    tx.nextId('route_backends'),
    ...values,
  );
}

export const deleteRouteBackend = (tx: Tx, { instanceId, port, nodeId }: RouteBackendRecord): void =>
  void tx.run('DELETE FROM route_backends WHERE instance_id = ? AND port = ? AND node_id = ?', instanceId, port, nodeId);
