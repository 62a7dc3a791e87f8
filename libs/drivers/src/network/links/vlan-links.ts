import { conflict } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { addLinks } from '../../host/network/added-links.js';
import { ignoreRouters } from '../../host/network/forwarding.js';
import { ipShow } from '../../host/network/ip.js';
import type { IpLink } from './interface-state.js';
import { linkAttribute } from './link-files.js';

/** Interface that gets one VLAN of another interface. */
export interface VlanLink {
  readonly name: string;
  readonly parent: string;
  readonly id: number;
  /** Registers the VLAN with the switch by GVRP. */
  readonly gvrp?: boolean;
}

/**
 * The alias of a VLAN that a network created. It disappears with the interface, so a later one of the same name counts as the operator's.
 */
const NETWORK_MARK = 'made-for-network';

/** Also brings the parent up: a VLAN of an interface that is down has no traffic. @throws Fault `internal` */
export async function createVlan({ name, parent, id, gvrp = false }: VlanLink, mark = NETWORK_MARK): Promise<void> {
  await addLinks([
    `link set dev ${parent} up`,
    `link add link ${parent} name ${name} type vlan id ${id}${gvrp ? ' gvrp on' : ''}`,
    `link set dev ${name} alias ${mark} up`,
  ]);
  // The host must not take an address from a router advertisement on the VLAN.
  await ignoreRouters(name);
}

/**
 * Whether the interface is still the VLAN that a network's record says it created. The record outlives a reboot; the VLAN does not.
 * @param isMarked False in the records of earlier versions, which set no alias.
 */
export const isOwnVlan = async (name: string, isMarked = false): Promise<boolean> =>
  !isMarked || (await linkAttribute(name, 'ifalias')) === NETWORK_MARK;

/** Parents with long names share the name `incus-vlan-ID`. @throws Fault `conflict` if the interface is a different VLAN */
export async function requireSameVlan({ name, parent, id }: VlanLink): Promise<void> {
  const link = (await ipShow([`link show dev ${name}`]))[0]?.[0] as IpLink | undefined;
  if (link?.linkinfo?.info_kind !== 'vlan' || (link.link === parent && link.linkinfo.info_data?.['id'] === id)) return;
  throw conflict(`Cannot use VLAN ${id} of ${quote(parent)}: the host's interface ${quote(name)} is a different VLAN`);
}
