import { createHash } from 'node:crypto';
import { reservationOf } from '../../../networks/core/network-nics.js';
import type { NicAttachment, NicAttachments } from '../../../networks/nics/nic-attachments.service.js';
import { IDENTITY_BOOT } from '../../core/identity-boot.js';
import type { DeviceOwner } from '../device-type.js';
import { faultFrom, invalid } from '@incus/base/fault.js';
import { selectsCard } from '@incus/api/devices/card-selectors.js';
import { parseNumberRanges } from '@incus/api/instances/instance-limits.js';
import { isFalse, isTrue, listItems, quote } from '@incus/api/values/go-text.js';
import { isInterfaceName, isMac, optional } from '@incus/api/values/value-checks.js';
import type { NicSpec, PortVlans, RoutedAddresses, VmNicSpec } from '@incus/drivers/instance/spec/nic.js';
import type { NicReservation } from '@incus/drivers/network/driver.js';
import { hostInterfaceType, vlanInterfaceName } from '@incus/drivers/network/links/host-interfaces.js';
import { linkAttribute } from '@incus/drivers/network/links/link-files.js';
import { SysTree } from '@incus/drivers/host/resources/sys-tree.js';
import { chooseCard } from '@incus/drivers/instance/nics/sriov-cards.js';
import { freeFunctions } from '@incus/drivers/instance/nics/virtual-functions.js';
import { parseIp } from '@incus/drivers/network/addresses/ip-address.js';
import { portName } from '@incus/drivers/network/ovn/ovn-names.js';
import type { Settings } from '../../../core/config/settings.js';
import { VirtualFunctionAllocator } from './virtual-function-allocator.js';
import { attachedNics, nicNames } from './nic-selectors.js';
import { cardKey } from './nic-volatile.js';
import { nicLimits } from './nic-limits.js';
import { withoutPrefix } from '@incus/api/devices/nic-checks.js';
import { addressingOf } from './nic-addressing.js';
import { macOfPattern } from '@incus/api/values/mac-pattern.js';

type Device = Readonly<Record<string, string>>;

/** Kinds without an end on the host. */
const WHOLE: ReadonlySet<string> = new Set(['macvlan', 'ipvlan', 'physical']);
const KINDS: ReadonlySet<string> = new Set(['p2p', 'routed', ...WHOLE]);

const isFunction = ({ nictype = '' }: Device): boolean => nictype === 'sriov';

const isInfiniband = ({ type }: Device): boolean => type === 'infiniband';

const numaNodesOf = ({ 'limits.cpu.nodes': nodes = '' }: Device): readonly number[] =>
  nodes === '' || nodes === 'balanced' ? [] : parseNumberRanges(nodes);

const kindOf = (nic: Device): NicSpec['kind'] => {
  const { nictype = '' } = nic;
  return isFunction(nic) ? 'physical' : KINDS.has(nictype) ? (nictype as NicSpec['kind']) : 'bridged';
};

/** Turns NIC devices into specs for the drivers, and looks up their networks and host interfaces. */
export class NicSpecs {
  private readonly chooser: VirtualFunctionAllocator;
  private readonly hardware: SysTree;

  constructor(
    private readonly networks: NicAttachments,
    settings: Settings,
  ) {
    this.hardware = new SysTree(settings.paths.hardware);
    this.chooser = new VirtualFunctionAllocator((parent) => freeFunctions(parent, this.hardware));
  }

  /** The NICs without anything that needs a look at the host. That is enough for NICs that exist already. */
  known(instance: DeviceOwner): NicSpec[] {
    return namedNics(instance).map(([device, nic, name]) => this.knownNic(instance, device, nic, name));
  }

  /** @throws Fault naming the device */
  async complete(instance: DeviceOwner): Promise<NicSpec[]> {
    const specs: NicSpec[] = [];
    for (const [device, configured, name] of namedNics(instance)) {
      const nic = this.networks.onHost(instance.project, configured);
      const base = { ...this.knownNic(instance, device, configured, name), mtu: nic['mtu'] ? Number(nic['mtu']) : undefined };
      const addressing = base.kind === 'bridged' ? addressingOf(instance, device, nic) : {};
      specs.push(checked({ ...(await this.attached(instance, nic, base)), ...addressing }));
    }
    return specs;
  }

  private knownNic(instance: DeviceOwner, device: string, configured: Device, name: string): NicSpec {
    const nic = this.networks.onHost(instance.project, configured);
    const kind = kindOf(nic);
    const lacksCard = configured['nictype'] === 'physical' && kind === 'bridged';
    const hwaddr = hwaddrOf(instance, device, nic) || (lacksCard ? derivedMac(instance, device) : '');
    const isDisconnected = isFalse(nic['connected']) || instance.expandedConfig['volatile.apply_template'] === IDENTITY_BOOT;
    return {
      ...{ device, kind, name, hostName: hostNameOf(instance, device, nic), hwaddr },
      ...{ parent: undefined, mtu: undefined, routes: [] },
      ...(isDisconnected ? { isDisconnected } : {}),
    };
  }

  /**
   * Allocates a virtual function for each SR-IOV NIC. @returns The interface names of the function and its card, by device.
   * @param isNamed Whether a device has one already. @throws Fault naming the device
   */
  async functions(
    { project, expandedDevices, expandedConfig }: DeviceOwner,
    isNamed: (device: string) => boolean,
  ): Promise<ReadonlyMap<string, { readonly name: string; readonly parent: string }>> {
    const chosen = new Map<string, { readonly name: string; readonly parent: string }>();
    for (const [device, configured] of attachedNics(expandedDevices)) {
      const nic = this.networks.onHost(project, configured);
      if (!isFunction(nic) || isNamed(device)) continue;
      try {
        const parent = selectsCard(nic) ? await chooseCard(this.hardware, nic, numaNodesOf(expandedConfig)) : (nic['parent'] ?? '');
        chosen.set(device, { name: await this.chooser.choose(parent), parent });
      } catch (error) {
        throw faultFrom(`Failed to start device ${quote(device)}`, error);
      }
    }
    return chosen;
  }

  private async attached(instance: DeviceOwner, nic: Device, base: NicSpec): Promise<NicSpec> {
    const routes = ROUTES.flatMap((option) => listItems(nic[option]));
    if (isFunction(nic)) {
      const { vlan = '', node_guid: nodeGuid, port_guid: portGuid } = nic;
      const parent = (selectsCard(nic) ? instance.expandedConfig[cardKey(base.device)] : nic['parent']) ?? '';
      const guids = {
        ...(nodeGuid ? { nodeGuid: nodeGuid.toLowerCase() } : {}),
        ...(portGuid ? { portGuid: portGuid.toLowerCase() } : {}),
      };
      const trust = nic['security.trusted'] ? { isTrusted: isTrue(nic['security.trusted']) } : {};
      const virtualFunction = { parent, vlan: Number(vlan || '0'), isFiltered: isTrue(nic['security.mac_filtering']), ...trust, ...guids };
      return { ...base, ...portAddressOf(nic), parent: base.hostName, virtualFunction };
    }
    if (WHOLE.has(base.kind)) {
      const mode = nic['mode'] || (base.kind === 'ipvlan' ? 'l3s' : 'bridge');
      const parent = await parentOf(nic);
      const routed = base.kind === 'ipvlan' ? { routed: routedAddresses(nic, mode === 'l3s' ? parent.parent : undefined) } : {};
      return { ...base, ...parent, ...portAddressOf(nic), ...(base.kind === 'physical' ? {} : { mode }), ...routed };
    }
    const limits = nicLimits(nic);
    if (base.kind === 'p2p') return { ...base, limits, routes };
    if (base.kind === 'routed') {
      const { parent, parentVlan } = nic['parent'] ? await parentOf(nic) : { parent: undefined, parentVlan: undefined };
      return { ...base, limits, ...(parentVlan === undefined ? {} : { parentVlan }), routed: routedAddresses(nic, parent) };
    }
    const attachment = await this.networks.attachment(instance.project, nic);
    if (attachment.ovn !== undefined)
      return { ...base, mtu: base.mtu ?? attachment.mtu, ovnPort: ovnPort(reservationOf(instance, base.device, nic), attachment.ovn) };
    const vlans = portVlans(nic);
    const reservation = reservationOf(instance, base.device, nic);
    const switchPort = switchPortOf(attachment, reservation, vlans);
    return {
      ...base,
      ...{ limits, routes, parent: attachment.parent, mtu: base.mtu ?? attachment.mtu, hairpin: attachment.hairpin },
      ...(attachment.mesh && { mesh: attachment.mesh }),
      ...(await hostMtuFor(base.mtu, attachment)),
      rules: await this.networks.rules(instance, base.device, nic),
      ...(routes.length === 0 ? {} : { nextHops: fixedAddresses(nic) }),
      isolated: isTrue(nic['security.port_isolation']),
      ...(switchPort === undefined ? (vlans === undefined ? {} : { vlans }) : { switchPort }),
    };
  }
}

/** Adds the options that only the NICs of a VM have. */
export const forVm = (nic: NicSpec, device: Device = {}): VmNicSpec => ({
  ...nic,
  ...(device['io.bus'] === 'usb' || device['io.bus'] === 'e1000e' ? { bus: device['io.bus'] } : {}),
  ...(device['io.name'] && device['io.bus'] !== 'usb' ? { slotName: device['io.name'] } : {}),
  bootPriority: Number(device['boot.priority'] || '0'),
});

/** The attached NICs, each with its interface name inside the instance. */
function namedNics({ expandedDevices, expandedConfig }: DeviceOwner): (readonly [device: string, nic: Device, name: string])[] {
  const names = nicNames(expandedDevices, expandedConfig);
  return attachedNics(expandedDevices).map(([device, nic]) => [device, nic, names.get(device) ?? device]);
}

/** OVN binds the host side as soon as the port exists: before a start, and after the commit of a NIC that is hot-plugged. */
const ovnPort = (nic: NicReservation, { openVSwitch, bridge, network }: NonNullable<NicAttachment['ovn']>): NicSpec['ovnPort'] => ({
  ...{ openVSwitch, bridge },
  logicalPort: portName(network, nic),
});

async function hostMtuFor(own: number | undefined, { mtu, parent }: NicAttachment): Promise<Pick<NicSpec, 'hostMtu'>> {
  if (own === undefined) return {};
  const hostMtu = mtu ?? Number(await linkAttribute(parent, 'mtu'));
  return hostMtu > own ? { hostMtu } : {};
}

/** Without VLANs, a port of a managed bridge passes no tagged packets, as on a Linux bridge. An unmanaged one keeps its default. */
function switchPortOf(
  { openVSwitch, parent: bridge, network }: NicAttachment,
  { instanceKey }: NicReservation,
  vlans: PortVlans | undefined,
): NicSpec['switchPort'] {
  if (openVSwitch === undefined) return undefined;
  if (vlans === undefined && network === undefined) return { openVSwitch, bridge, instanceKey };
  const tagged = (vlans?.tagged ?? []).flatMap((range) => {
    const [first = 0, last = first] = range.split('-').map(Number);
    return Array.from({ length: last - first + 1 }, (_, at) => first + at);
  });
  return { openVSwitch, bridge, instanceKey, vlans: { untagged: vlans?.untagged ?? 0, tagged: [...new Set(tagged)] } };
}

const ROUTES = ['ipv4.routes', 'ipv6.routes', 'ipv4.routes.external', 'ipv6.routes.external'];

const fixedAddresses = (nic: Device): string[] =>
  [nic['ipv4.address'] ?? '', nic['ipv6.address'] ?? ''].map(withoutPrefix).filter((address) => parseIp(address) !== undefined);

/** The parent interface, or its VLAN if the NIC sets one. @throws Fault `invalid` if the host does not have the parent */
async function parentOf({ nictype, parent = '', vlan = '', gvrp = '' }: Device): Promise<Pick<NicSpec, 'parent' | 'parentVlan'>> {
  // A physical parent that the instance has already is no longer visible on the host.
  if (nictype !== 'physical' && (await hostInterfaceType(parent)) === undefined) throw invalid(`Parent device '${parent}' doesn't exist`);
  if (vlan === '') return { parent };
  const name = vlanInterfaceName(parent, vlan);
  return { parent: name, parentVlan: { name, parent, id: Number(vlan), gvrp: isTrue(gvrp) } };
}

const HOST_ADDRESSES = { ipv4: '169.254.0.1', ipv6: 'fe80::1' } as const;

/** Default prefix lengths for the addresses of an ipvlan NIC in mode `l2`. */
const L2_PREFIXES = { ipv4: 24, ipv6: 64 } as const;
const MAIN_TABLE = '254';

function hostTables(nic: Device, family: string): number[] {
  const listed = listItems(nic[`${family}.host_tables`]);
  return (listed.length > 0 ? listed : [...(nic['vrf'] ? [] : [MAIN_TABLE]), ...listItems(nic[`${family}.host_table`])]).map(Number);
}

function routedAddresses(nic: Device, uplink: string | undefined): RoutedAddresses {
  const isRouted = nic['nictype'] === 'routed';
  const families = (['ipv4', 'ipv6'] as const).filter((family) => listItems(nic[`${family}.address`]).length > 0);
  const number = (family: string): 4 | 6 => (family === 'ipv4' ? 4 : 6);
  const hostAddress = (family: 'ipv4' | 'ipv6'): string => nic[`${family}.host_address`] || HOST_ADDRESSES[family];
  return {
    addresses: families.flatMap((family) =>
      listItems(nic[`${family}.address`]).map((address) =>
        nic['mode'] === 'l2' && !address.includes('/') ? `${address}/${L2_PREFIXES[family]}` : address,
      ),
    ),
    gateways: families
      .filter((family) => nic[`${family}.gateway`] !== 'none' && (isRouted || nic['mode'] !== 'l2' || nic[`${family}.gateway`]))
      .map((family) => ({ family: number(family), via: isRouted ? hostAddress(family) : gatewayOf(nic[`${family}.gateway`]) })),
    hostAddresses: isRouted ? families.map(hostAddress) : [],
    routes: families.flatMap((family) => listItems(nic[`${family}.routes`])),
    uplink,
    probed: isRouted ? families.filter((family) => !isFalse(nic[`${family}.neighbor_probe`])).map(number) : [],
    tables: families.flatMap((family) => hostTables(nic, family).map((table) => ({ family: number(family), table }))),
    vrf: nic['vrf'] || undefined,
  };
}

/** The gateway of an ipvlan NIC. Most need none, because the parent routes. */
const gatewayOf = (gateway: string | undefined): string | undefined =>
  gateway === undefined || gateway === '' || gateway === 'auto' ? undefined : gateway;

function portVlans({ vlan = '', 'vlan.tagged': tagged = '' }: Device): PortVlans | undefined {
  if (vlan === '' && tagged === '') return undefined;
  return { untagged: vlan === '' ? undefined : vlan === 'none' ? 'none' : Number(vlan), tagged: listItems(tagged) };
}

/**
 * Names and addresses end up in the configuration and commands of other programs, where a space or a line break would inject text. This is
 * the only check of the volatile keys, which clients may set.
 */
function checked(nic: NicSpec): NicSpec {
  for (const [option, value, check] of [
    ['host_name', nic.hostName, optional(isInterfaceName)],
    ['name', nic.name, isInterfaceName],
    ['hwaddr', nic.hwaddr, optional(isMac)],
    ['parent', nic.virtualFunction?.parent ?? '', optional(isInterfaceName)],
    ['vrf', nic.routed?.vrf ?? '', optional(isInterfaceName)],
  ] as const) {
    const error = check(value);
    if (error !== undefined) throw invalid(`Invalid value for device option ${quote(option)} of ${quote(nic.device)}: ${error}`);
  }
  return nic;
}

/** Name of the host side: as configured, else as chosen when the instance started. */
export const hostNameOf = ({ expandedConfig }: Pick<DeviceOwner, 'expandedConfig'>, device: string, nic: Device): string =>
  WHOLE.has(nic['nictype'] ?? '') ? '' : (nic['host_name'] ?? expandedConfig[`volatile.${device}.host_name`] ?? '');

/** Unless `hwaddr` is set, a physical NIC keeps its MAC address, and an ipvlan NIC has that of its parent. */
function hwaddrOf({ expandedConfig }: Pick<DeviceOwner, 'expandedConfig'>, device: string, nic: Device): string {
  if (isInfiniband(nic)) return '';
  return (
    nic['hwaddr'] ?? (['physical', 'ipvlan'].includes(nic['nictype'] ?? '') ? '' : (expandedConfig[`volatile.${device}.hwaddr`] ?? ''))
  );
}

/** A `physical` NIC has no stored MAC address. On a bridge it gets one that lasts, and that a copy of the instance does not share. */
const derivedMac = ({ project, name, expandedConfig }: DeviceOwner, device: string): string =>
  macOfPattern(
    createHash('sha256')
      .update(`${expandedConfig['volatile.uuid'] ?? `${project}/${name}`}/${device}`)
      .digest('hex'),
  );

/** For an InfiniBand NIC, `hwaddr` is the address of its port, not a MAC address. */
const portAddressOf = (nic: Device): Pick<NicSpec, 'portAddress'> =>
  isInfiniband(nic) && nic['hwaddr'] ? { portAddress: nic['hwaddr'] } : {};
