import { referredRows } from '../../ovsdb/ovsdb-values.js';
import type { ExternalInterface } from '../config/bridge-settings.js';
import type { NetworkSpec } from '../driver.js';
import { presentPorts } from './network-ports.js';
import { rowKey } from './northbound-rows.js';
import type { OvnNetwork } from './ovn-network.js';
import type { OwnRows } from './own-rows.js';

/** Rows that each member adds for itself, because only it knows its host. A plan keeps those of the other members. */

/** Members that have entered themselves as possible gateways, with their names in Open vSwitch. */
export function chassisOf(own: OwnRows): Map<number, string> {
  const prefix = `${own.names.row('chassis')}/`;
  return new Map(
    referredRows(own.get('HA_Chassis_Group', own.names.chassisGroup)?.['ha_chassis']).flatMap((uuid) => {
      const row = own.row('HA_Chassis', uuid) ?? {};
      const key = rowKey('HA_Chassis', row) ?? '';
      return key.startsWith(prefix) ? [[Number(key.slice(prefix.length)), String(row['chassis_name'])] as const] : [];
    }),
  );
}

export function gatewaysOf(own: OwnRows, { overlay }: NetworkSpec, here: OvnNetwork['chassis'][number]): OvnNetwork['chassis'] {
  const members = new Set(overlay?.members ?? []);
  const present = [...chassisOf(own)].filter(([member]) => members.has(member));
  const all = new Map([...present, [here.member, here.name] as const]);
  if (overlay?.uplink?.config['parent'] === 'none') all.delete(here.member);
  const wanted = [...all].filter(([member]) => overlay?.gateways?.includes(member) ?? true);
  // The former gateways stay until one of the new ones has added itself.
  return (wanted.length === 0 ? present : wanted).map(([member, name]) => ({ member, name }));
}

/** @param here The ID of this member. @param interfaces Its external interfaces. */
export function externalPortsOf(own: OwnRows, { overlay }: NetworkSpec, here: number, interfaces: readonly ExternalInterface[]): string[] {
  const { externalPorts } = own.names;
  const prefixes = (overlay?.members ?? []).filter((member) => member !== here).map(externalPorts);
  const others = presentPorts(own).filter(({ name }) => prefixes.some((prefix) => name.startsWith(prefix)));
  return [...others.map(({ name }) => name), ...interfaces.map(({ name }) => `${externalPorts(here)}${name}`)];
}
