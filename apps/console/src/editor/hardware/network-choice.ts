import type { Network } from '@incus/api/networks/network.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { withoutEmpty } from '../../text/commands.js';

/*
 * What a NIC is connected to, as the value of one field: the name of a managed network, or `NICTYPE:INTERFACE` of the host.
 * The names of networks have no colon.
 */

export const choiceOf = ({ network, nictype, parent = '' }: ConfigMap = {}): string => network ?? (nictype ? `${nictype}:${parent}` : '');

export function connected(nic: ConfigMap, choice: string): ConfigMap {
  const [, nictype, parent] = /^(\w+):(.*)$/.exec(choice) ?? [];
  return withoutEmpty({ ...nic, network: nictype ? '' : choice, nictype, parent });
}

const WAYS: Readonly<Record<string, string>> = { bridged: 'bridge of the host', macvlan: 'interface of the host, by macvlan' };

export function choiceName(choice: string): string {
  const { network, nictype = '', parent } = connected({}, choice);
  return network ?? (parent ? `${parent} (${WAYS[nictype] ?? nictype})` : nictype);
}

const NIC_TYPES: Readonly<Record<string, string>> = { bridge: 'bridged', physical: 'macvlan', bond: 'macvlan', vlan: 'macvlan' };

/** Managed networks first, then the host's bridges. */
export function choicesOf(networks: readonly Pick<Network, 'name' | 'type' | 'managed'>[]): { value: string; label: string }[] {
  const ofHost = networks.flatMap(({ name, type, managed }) => (managed || !NIC_TYPES[type] ? [] : `${NIC_TYPES[type]}:${name}`));
  return [...networks.filter(({ managed }) => managed).map(({ name }) => name), ...ofHost.toSorted()].map((value) => ({
    value,
    label: choiceName(value),
  }));
}
