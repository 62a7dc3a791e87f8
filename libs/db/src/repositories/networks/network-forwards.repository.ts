import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { NetworkForwardPort } from '@incus/api/networks/network-forward.js';
import { networksForwards } from '../../entities/all.js';
import type { Tx, View } from '../../store/store.js';
import { configJson, parseConfig, replaceConfig } from '../core/config-rows.js';
import { refuseWitness } from '../cluster/witnesses.js';

export interface NetworkForwardContent {
  readonly description: string;
  readonly config: ConfigMap;
  readonly ports: readonly NetworkForwardPort[];
}

export interface NetworkForwardRecord extends NetworkForwardContent {
  readonly id: number;
  readonly networkId: number;
  readonly listenAddress: string;
  /** The member whose address it is; empty: every member's. */
  readonly member: string;
}

type Row = Record<'listenAddress' | 'member' | 'description' | 'ports' | 'config', string> & Record<'id' | 'networkId', number>;

const SELECT = `SELECT f.id, f.network_id AS networkId, f.listen_address AS listenAddress, IFNULL(m.name, '') AS member, f.description, f.ports,
  ${configJson('networks_forwards_config', 'network_forward_id', 'f.id')} AS config
  FROM networks_forwards f LEFT JOIN nodes m ON m.id = f.node_id`;

const record = (row: Row): NetworkForwardRecord => ({
  ...row,
  config: parseConfig(row.config),
  ports: (JSON.parse(row.ports) as NetworkForwardPort[] | null) ?? [],
});

/** @param networkId Undefined: of all networks. */
export const listNetworkForwards = (view: View, networkId?: number): NetworkForwardRecord[] =>
  (networkId === undefined
    ? view.all<Row>(`${SELECT} ORDER BY f.network_id, f.listen_address, f.id`)
    : view.all<Row>(`${SELECT} WHERE f.network_id = ? ORDER BY f.listen_address, f.id`, networkId)
  ).map(record);

const columns = ({ description, ports }: NetworkForwardContent) => ({ description, ports: JSON.stringify(ports) });
const configOf = (id: number) => ({ table: 'networks_forwards_config', owner: 'network_forward_id', id }) as const;

export async function insertNetworkForward(
  tx: Tx,
  place: { readonly networkId: number; readonly nodeId: number | null; readonly listenAddress: string },
  content: NetworkForwardContent,
): Promise<void> {
  const id = tx.nextId('networks_forwards');
  const { networkId, nodeId, listenAddress } = place;
  refuseWitness(tx, nodeId, 'network forwards');
  await tx.manager.insert(networksForwards, {
    id,
    network_id: networkId,
    node_id: nodeId,
    listen_address: listenAddress,
    ...columns(content),
  });
  replaceConfig(tx, configOf(id), content.config);
}

export async function updateNetworkForward(tx: Tx, id: number, content: NetworkForwardContent): Promise<void> {
  await tx.manager.update(networksForwards, { id }, columns(content));
  replaceConfig(tx, configOf(id), content.config);
}

/** Synchronous, for the store's rules. */
export function retargetNetworkForward(tx: Tx, id: number, { config, ports }: Omit<NetworkForwardContent, 'description'>): void {
  tx.run('UPDATE networks_forwards SET ports = ? WHERE id = ?', JSON.stringify(ports), id);
  replaceConfig(tx, configOf(id), config);
}

export async function deleteNetworkForward(tx: Tx, id: number): Promise<void> {
  await tx.manager.delete(networksForwards, { id });
}
