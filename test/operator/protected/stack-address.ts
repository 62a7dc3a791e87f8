/** A forward and a load balancer that were made by hand. They must lead to the first service, whatever happens to it. */
import assert from 'node:assert/strict';
import type { NetworkForward } from '@incus/api/networks/network-forward.js';
import type { NetworkLoadBalancer } from '@incus/api/networks/network-load-balancer.js';
import type { Api } from '../../harness/daemons/api-call.js';
import type { OperatedCluster } from '../cluster.js';

/** From the range for documentation. Nothing is sent there. */
const [FORWARD, BALANCER] = ['192.0.2.7', '192.0.2.8'];

export interface Place {
  readonly network: string;
  readonly address: string;
}

export async function placeOf(cluster: OperatedCluster, via: string, instance: string): Promise<Place> {
  const from = 'mesh_ports p JOIN networks n ON n.id = p.network_id JOIN instances i ON i.id = p.instance_id';
  const [network, address] = await cluster.row(via, `SELECT n.name, p.ipv4 FROM ${from} WHERE i.name = '${instance}'`);
  return { network: String(network), address: String(address) };
}

export const addressCommands = ({ network, address }: Place): string[] => [
  `network forward create ${network} ${FORWARD}`,
  `network forward port add ${network} ${FORWARD} tcp 80 ${address} 8080`,
  `network load-balancer create ${network} ${BALANCER}`,
  `network load-balancer backend add ${network} ${BALANCER} first ${address}`,
  `network load-balancer port add ${network} ${BALANCER} tcp 80 first`,
];

export async function requireAddresses(api: Api, { network, address }: Place): Promise<void> {
  const forward = await api.get<NetworkForward>(`/1.0/networks/${network}/forwards/${FORWARD}`);
  assert.deepEqual(
    forward.ports.map((port) => `${port.listen_port} ${port.target_address}:${port.target_port}`),
    [`80 ${address}:8080`],
    'the forward',
  );
  const { backends, ports } = await api.get<NetworkLoadBalancer>(`/1.0/networks/${network}/load-balancers/${BALANCER}`);
  assert.deepEqual(
    [backends.map((one) => one.target_address), ports.map((one) => one.target_backend)],
    [[address], [['first']]],
    'the load balancer',
  );
}
