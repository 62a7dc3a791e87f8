import type { NetworkLoadBalancerBackend, NetworkLoadBalancerPort } from '@incus/api/networks/network-load-balancer.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { Tx, View } from '../../store/store.js';
import { configJson, parseConfig, replaceConfig } from '../core/config-rows.js';

export interface LoadBalancerContent {
  readonly description: string;
  readonly config: ConfigMap;
  readonly backends: readonly NetworkLoadBalancerBackend[];
  readonly ports: readonly NetworkLoadBalancerPort[];
}

export interface LoadBalancerRecord extends LoadBalancerContent {
  readonly id: number;
  readonly networkId: number;
  readonly listenAddress: string;
}

type Row = Record<'listenAddress' | 'description' | 'backends' | 'ports' | 'config', string> & Record<'id' | 'networkId', number>;

const SELECT = `SELECT b.id, b.network_id AS networkId, b.listen_address AS listenAddress, b.description, b.backends, b.ports,
  ${configJson('networks_load_balancers_config', 'network_load_balancer_id', 'b.id')} AS config FROM networks_load_balancers b`;

const record = (row: Row): LoadBalancerRecord => ({
  ...row,
  config: parseConfig(row.config),
  backends: JSON.parse(row.backends) as NetworkLoadBalancerBackend[],
  ports: JSON.parse(row.ports) as NetworkLoadBalancerPort[],
});

/** @param networkId Undefined: of all networks. */
export const listLoadBalancers = (view: View, networkId?: number): LoadBalancerRecord[] =>
  (networkId === undefined
    ? view.all<Row>(`${SELECT} ORDER BY b.network_id, b.listen_address`)
    : view.all<Row>(`${SELECT} WHERE b.network_id = ? ORDER BY b.listen_address`, networkId)
  ).map(record);

const configOf = (id: number) => ({ table: 'networks_load_balancers_config', owner: 'network_load_balancer_id', id }) as const;

export function insertLoadBalancer(tx: Tx, networkId: number, listenAddress: string, content: LoadBalancerContent): void {
  const id = tx.nextId('networks_load_balancers');
  const { description, backends, ports } = content;
  tx.run(
    'INSERT INTO networks_load_balancers (id, network_id, listen_address, description, backends, ports) VALUES (?, ?, ?, ?, ?, ?)',
    ...[id, networkId, listenAddress, description, JSON.stringify(backends), JSON.stringify(ports)],
  );
  replaceConfig(tx, configOf(id), content.config);
}

export function updateLoadBalancer(tx: Tx, id: number, { description, config, backends, ports }: LoadBalancerContent): void {
  tx.run(
    'UPDATE networks_load_balancers SET description = ?, backends = ?, ports = ? WHERE id = ?',
    ...[description, JSON.stringify(backends), JSON.stringify(ports), id],
  );
  replaceConfig(tx, configOf(id), config);
}

export function deleteLoadBalancer(tx: Tx, id: number): void {
  tx.run('DELETE FROM networks_load_balancers WHERE id = ?', id);
}
