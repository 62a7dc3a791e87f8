import { invalid } from '@incus/base/fault.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import type { ProjectRecord } from '@incus/db/repositories/projects/projects.repository.js';
import type { View } from '@incus/db/store/store.js';
import { existsSync } from '@incus/drivers/host/lanes/blocking.js';
import { networkFacts } from '../../networks/nics/network-facts.js';
import { devicesOfType } from '../core/device-selectors.js';
import type { NicTarget, NicTargets } from './map-nics.js';

const isHostBridge = (name: string): boolean => /^\w[\w.-]*$/.test(name) && existsSync(`/sys/class/net/${name}/bridge`);

/** A restricted project learns nothing about the host, or about networks that it may not use. @throws Fault `invalid` */
export function nicTargets(
  view: View,
  project: ProjectRecord,
  chosen: ReadonlyMap<string, string>,
  profileDevices: DevicesMap,
): NicTargets {
  const isRestricted = isTrue(project.config['restricted']);
  const targetOf = (options: ConfigMap): NicTarget => {
    const network = networkFacts(view, project.name, options['network'] ?? options['parent'] ?? '');
    const kind = options['nictype'] ?? network?.type ?? '';
    const takesOneNic = network !== undefined && network.config['dns.mode'] !== 'none' && !/macvlan|sriov|physical/.test(kind);
    // Other kinds of networks set the VLAN themselves.
    return { options, hasVlans: kind === 'bridge' || (options['network'] === undefined && kind !== 'p2p'), takesOneNic };
  };
  const [, first] = devicesOfType(profileDevices, 'nic')[0] ?? [];
  // Filters and ACLs of the profile stay. Names and addresses belong to one NIC.
  const shared = Object.entries(first ?? {}).filter(([key]) => !/^(type|name|host_name|hwaddr|ipv[46]\.address)$/.test(key));
  const fallback = first && targetOf(Object.fromEntries(shared));
  const ofProfile = (name: string): NicTarget | undefined => ((first?.['network'] ?? first?.['parent']) === name ? fallback : undefined);
  const existing = (name: string): NicTarget | undefined => {
    if (networkFacts(view, project.name, name) !== undefined) return targetOf({ network: name });
    return isHostBridge(name) ? targetOf({ nictype: 'bridged', parent: name }) : undefined;
  };
  const named = (network: string): NicTarget | undefined => {
    const to = chosen.get(network);
    if (to === undefined) return isRestricted ? undefined : (ofProfile(network) ?? existing(network));
    const target = ofProfile(to) ?? (isRestricted ? targetOf({ network: to }) : existing(to));
    if (target === undefined)
      throw invalid(`The target ${quote(to)} of the network ${quote(network)} is neither a network nor a bridge of this server`);
    return target;
  };
  return { named, isChosen: (network) => chosen.has(network), fallback, profileDevices };
}
