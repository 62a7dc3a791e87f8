import type { Connection } from '../sqlite/connection.js';
import type { SourceDatabase } from './source-database.js';

/** The value of `networks.type` for OVN. */
const OVN_TYPE = 3;

/** The ids of the source's OVN networks. */
export const overlayNetworks = (source: SourceDatabase): number[] =>
  source
    .rows('networks')
    .filter(({ type }) => type === OVN_TYPE)
    .map(({ id }) => Number(id));

export const ovnNetworksWithoutMac = (taken: Connection): number[] =>
  taken
    .all<{ id: number }>(
      "SELECT id FROM networks WHERE type = ? AND id NOT IN (SELECT network_id FROM networks_config WHERE key = 'bridge.hwaddr')",
      OVN_TYPE,
    )
    .map(({ id }) => id);

export function setRouterMac(taken: Connection, networkId: number, mac: string): void {
  taken.run("INSERT INTO networks_config (network_id, key, value) VALUES (?, 'bridge.hwaddr', ?)", networkId, mac);
}

/** @param uuid The instance's `volatile.uuid`. */
export function setNicAddresses(taken: Connection, uuid: string, device: string, addresses: readonly string[]): void {
  taken.run(
    `INSERT OR REPLACE INTO instances_config (instance_id, key, value)
     SELECT instance_id, ?, ? FROM instances_config WHERE key = 'volatile.uuid' AND value = ?`,
    ...[`volatile.${device}.last_state.ip_addresses`, addresses.join(), uuid],
  );
}
