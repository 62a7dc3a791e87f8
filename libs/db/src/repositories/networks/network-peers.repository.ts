import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { Tx, View } from '../../store/store.js';
import { configJson, parseConfig, replaceConfig } from '../core/config-rows.js';

export interface NetworkPeerRecord {
  readonly id: number;
  readonly networkId: number;
  readonly name: string;
  readonly description: string;
  readonly config: ConfigMap;
  /** Leads to networks of other OVN deployments; empty: to another network here. */
  readonly targetIntegration: string;
  /** Both empty, without an integration: the other side has ended the link. */
  readonly targetProject: string;
  readonly targetNetwork: string;
  /** The other network, once it wants the link, too. */
  readonly targetId: number | undefined;
}

type Row = Omit<NetworkPeerRecord, 'config' | 'targetId'> & { readonly config: string; readonly targetId: number | null };

/** A link works when each side names the other. */
const SELECT = `SELECT p.id, p.network_id AS networkId, p.name, p.description, p.target_project AS targetProject, p.target_network AS targetNetwork,
  p.target_integration AS targetIntegration,
  ${configJson('networks_peers_config', 'network_peer_id', 'p.id')} AS config,
  (SELECT back.network_id FROM networks_peers back JOIN networks other ON other.id = back.network_id JOIN projects op ON op.id = other.project_id
     JOIN networks own ON own.id = p.network_id JOIN projects mine ON mine.id = own.project_id
   WHERE other.name = p.target_network AND op.name = p.target_project AND back.target_network = own.name AND back.target_project = mine.name
   ORDER BY back.id LIMIT 1) AS targetId
  FROM networks_peers p`;

/** @param networkId Undefined: of all networks. */
export const listNetworkPeers = (view: View, networkId?: number): NetworkPeerRecord[] =>
  (networkId === undefined
    ? view.all<Row>(`${SELECT} ORDER BY p.network_id, p.name`)
    : view.all<Row>(`${SELECT} WHERE p.network_id = ? ORDER BY p.name`, networkId)
  ).map((row) => ({ ...row, config: parseConfig(row.config), targetId: row.targetId ?? undefined }));

/** Each with the name of its network. */
export const listPeersOfProject = (view: View, project: string): (NetworkPeerRecord & { readonly network: string })[] =>
  view
    .all<{ id: number; name: string }>(
      `SELECT n.id, n.name FROM networks n JOIN projects pr ON pr.id = n.project_id
       WHERE pr.name = ? AND n.id IN (SELECT network_id FROM networks_peers) ORDER BY n.id`,
      project,
    )
    .flatMap(({ id, name }) => listNetworkPeers(view, id).map((peer) => ({ ...peer, network: name })));

const configOf = (id: number) => ({ table: 'networks_peers_config', owner: 'network_peer_id', id }) as const;

export type NewNetworkPeer = Omit<NetworkPeerRecord, 'id' | 'targetId'>;

export function insertNetworkPeer(tx: Tx, peer: NewNetworkPeer): void {
  const id = tx.nextId('networks_peers');
  tx.run(
    'INSERT INTO networks_peers (id, network_id, name, description, target_project, target_network, target_integration) VALUES (?, ?, ?, ?, ?, ?, ?)',
    ...[id, peer.networkId, peer.name, peer.description, peer.targetProject, peer.targetNetwork, peer.targetIntegration],
  );
  replaceConfig(tx, configOf(id), peer.config);
}

export function updateNetworkPeer(tx: Tx, id: number, { description, config }: Pick<NetworkPeerRecord, 'description' | 'config'>): void {
  tx.run('UPDATE networks_peers SET description = ? WHERE id = ?', description, id);
  replaceConfig(tx, configOf(id), config);
}

/** Ends a link. What the other side has of it stays, and leads nowhere. */
export function deleteNetworkPeer(tx: Tx, { id, networkId, targetId }: NetworkPeerRecord): void {
  if (targetId !== undefined)
    tx.run(
      `UPDATE networks_peers SET target_project = '', target_network = '' WHERE network_id = ? AND EXISTS (SELECT 1 FROM networks n
         JOIN projects pr ON pr.id = n.project_id WHERE n.id = ? AND n.name = target_network AND pr.name = target_project)`,
      ...[targetId, networkId],
    );
  tx.run('DELETE FROM networks_peers WHERE id = ?', id);
}
