/** The NICs of an imported instance. */
import { invalid } from '@incus/base/fault.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import type { GuestNic } from '@incus/drivers/image/parsers/guest.js';
import { devicesOfType } from '../core/device-selectors.js';
import { type Mapping, optionsText } from './map-settings.js';

/** A network or a bridge of the host. */
export interface NicTarget {
  /** What connects a NIC to it. */
  readonly options: ConfigMap;
  readonly hasVlans: boolean;
  /** Its DNS server refuses a second NIC of one instance. */
  readonly takesOneNic: boolean;
}

export interface NicTargets {
  /** The user's choice for a network of the source, or else the network or bridge of the same name. */
  readonly named: (network: string) => NicTarget | undefined;
  readonly isChosen: (network: string) => boolean;
  /** That of the first NIC in the profiles. */
  readonly fallback: NicTarget | undefined;
  readonly profileDevices: DevicesMap;
}

/**
 * Only one network of the source goes to the fallback: the import never joins networks that were separate.
 * @param sourceNetworks Those of all guests of the source.
 * @param overrides The options of `--device`, which apply later.
 * @returns The names of the devices by the IDs of their NICs.
 */
export function mapNics(
  mapping: Mapping,
  { named, isChosen, fallback, profileDevices }: NicTargets,
  sourceNetworks: readonly string[],
  overrides: DevicesMap,
): Map<string, string> {
  const { guest, report, devices } = mapping;
  const unnamed = sourceNetworks.find((network) => named(network) === undefined);
  const isSameAsFallback = (network: string): boolean =>
    optionsText(named(network)?.options ?? {}) === optionsText(fallback?.options ?? {});
  const spare = sourceNetworks.some(isSameAsFallback) ? undefined : fallback;
  const [deviceOf, occupied] = [new Map<string, string>(), new Set<string>()];
  for (const [name] of devicesOfType(profileDevices, 'nic')) devices[name] = { type: 'none' };
  for (const [index, nic] of guest.nics.entries()) {
    const target = named(nic.network) ?? (nic.network === unnamed ? spare : undefined);
    const omit = (why: string): void => report.add([...nic.from, ...(nic.vlan?.from ?? [])], 'omitted', why);
    if (target === undefined) {
      omit(`The NIC has no network here. Choose one with --network ${quote(`${nic.network}=NETWORK`)}`);
      continue;
    }
    const device = `eth${String(index).padStart(guest.nics.length > 10 ? 2 : 1, '0')}`;
    const place = soleNicPlace(nic, target, overrides[device] ?? {});
    if (place !== undefined && occupied.has(place)) {
      const problem = `A second NIC with ${place} needs dns.mode=none on that network`;
      if (Object.hasOwn(overrides, device)) throw invalid(`Cannot add ${quote(device)}: ${problem}`);
      omit(problem);
      continue;
    }
    if (place !== undefined) occupied.add(place);
    mapNic(
      mapping,
      nic,
      device,
      target,
      isChosen(nic.network) ? undefined : named(nic.network) ? 'the one with the same name' : 'that of the profile',
    );
    deviceOf.set(nic.id, device);
  }
  return deviceOf;
}

/** @returns Undefined unless the NIC ends up, without a VLAN, in a network that takes only one such NIC of an instance. */
function soleNicPlace(nic: GuestNic, target: NicTarget, { type, network, vlan }: ConfigMap): string | undefined {
  const isTagged = vlan === undefined ? nic.vlan !== undefined && target.hasVlans : vlan !== '';
  const isElsewhere = type === 'none' || (network !== undefined && network !== target.options['network']);
  return target.takesOneNic && !isTagged && !isElsewhere ? optionsText(target.options) : undefined;
}

/** @param guessed Which network it got, if the user has not chosen one. */
function mapNic(mapping: Mapping, nic: GuestNic, device: string, target: NicTarget, guessed: string | undefined): void {
  const { report, config, devices } = mapping;
  const { hwaddr, vlan, model, name } = nic;
  const isEmulated = model !== 'virtio' && model !== 'veth';
  const options = {
    ...target.options,
    ...(name !== undefined && { name }),
    ...(isEmulated && { 'io.bus': 'e1000e' }),
    ...(vlan !== undefined && target.hasVlans && { vlan: String(vlan.value) }),
    ...(nic.isDisconnected && { connected: 'false' }),
  };
  devices[device] = { type: 'nic', ...options };
  const key = `volatile.${device}.hwaddr`;
  const isTaken = hwaddr !== undefined && mapping.isTaken(key, hwaddr);
  // As a volatile key, so that a copy gets its own address.
  if (hwaddr !== undefined && !isTaken) config[key] = hwaddr;
  const address =
    config[key] === undefined ? `a new MAC address${isTaken ? ', because an instance already has this one' : ''}` : `MAC ${config[key]}`;
  const advice = guessed ? `. The network is ${guessed}; --network ${quote(`${nic.network}=NETWORK`)} chooses one` : '';
  const isSame = !isTaken && guessed === undefined && (!isEmulated || model === 'e1000e');
  const from = [...nic.from, ...(target.hasVlans ? (vlan?.from ?? []) : [])];
  report.add(from, isSame ? 'mapped' : 'changed', `The NIC ${device}: ${optionsText(options)}, ${address}${advice}`);
  report.sets(device);
  if (vlan !== undefined && !target.hasVlans) report.add(vlan.from, 'omitted', `The network of ${device} has no VLANs`);
}
