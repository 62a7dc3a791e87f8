import { openVSwitchRefusal } from '@incus/api/devices/nic-checks.js';
import { quote } from '@incus/api/values/go-text.js';
import { invalid } from '@incus/base/fault.js';
import { ipBatch } from '../../host/network/ip.js';
import { OpenVSwitch } from '../../ovsdb/open-vswitch.js';
import { SwitchBridge, type SwitchPolicing } from '../../ovsdb/switch-bridge.js';
import type { NicLimitValues, NicSpec, SwitchPortSpec } from '../spec/nic.js';
import { describeInterface } from './taken-interface.js';

/** The host side of a NIC as a port of Open vSwitch, with or without OVN. Each function does nothing for other NICs. */

export type HostPort = Pick<NicSpec, 'ovnPort' | 'switchPort' | 'hostName' | 'limits'>;

/** The NIC's packets arrive at this host from now on. Safe to repeat. */
export async function bindPort({ ovnPort, switchPort, hostName, limits }: HostPort): Promise<void> {
  if (ovnPort !== undefined) await new OpenVSwitch({ addresses: ovnPort.openVSwitch }).attach({ ...ovnPort, name: hostName });
  if (switchPort !== undefined) await bridgeOf(switchPort).addNic(hostName, switchPort.instanceKey, switchPort.vlans, policingOf(limits));
}

/** The bucket holds a fifth of a second, as on a Linux bridge. */
export const policingOf = ({ egressBits = 0 }: NicLimitValues = {}): SwitchPolicing => ({
  kilobitsPerSecond: Math.ceil(egressBits / 1000),
  bucketKilobits: Math.ceil(egressBits / 5000),
});

/** For an instance that still runs on another member. Two hosts with one logical port would take it from each other twice a second. */
export async function addUnboundPort(port: HostPort): Promise<void> {
  const { ovnPort, hostName } = port;
  if (ovnPort === undefined) return bindPort(port);
  await new OpenVSwitch({ addresses: ovnPort.openVSwitch }).attach({ bridge: ovnPort.bridge, name: hostName });
}

export const bridgeOf = ({ openVSwitch, bridge }: SwitchPortSpec): SwitchBridge => new SwitchBridge({ addresses: openVSwitch }, bridge);

/** The host's firewall does not see what Open vSwitch forwards. @throws Fault `invalid` naming an option that would have no effect */
export function requireSwitchOptions({ device, switchPort, rules, isolated, limits }: NicSpec): void {
  if (switchPort === undefined) return;
  const wanted = {
    'limits.egress.burst': limits?.egressBurst !== undefined,
    'security.acls': rules?.acl !== undefined,
    'security.ipv4_filtering': rules?.ipv4 !== undefined,
    'security.ipv6_filtering': rules?.ipv6 !== undefined,
    'security.mac_filtering': rules?.macFiltering === true,
    'security.port_isolation': isolated === true,
  };
  const [option] = Object.entries(wanted).find(([, isSet]) => isSet) ?? [];
  const error = option === undefined ? undefined : openVSwitchRefusal(option, switchPort.bridge);
  if (error !== undefined) throw invalid(`Failed to start device ${quote(device)}: ${error}`);
  // Open vSwitch takes a trunk without VLANs for one with all of them.
  if (switchPort.vlans?.untagged === 'none' && switchPort.vlans.tagged.length === 0)
    throw invalid(`Failed to start device ${quote(device)}: On Open vSwitch, vlan=none needs vlan.tagged`);
}

/** For an interface that was created after its port: sets it up or down again if Open vSwitch has undone that. */
export async function confirmLink({ ovnPort, switchPort, hostName, isDisconnected }: NicSpec): Promise<void> {
  const port = ovnPort ?? switchPort;
  if (port === undefined) return;
  await new OpenVSwitch({ addresses: port.openVSwitch }).untilOpened({ bridge: port.bridge, name: hostName });
  const link = describeInterface(hostName);
  // The instance has ended already, and its interface with it.
  if (link === undefined) return;
  const shouldBeUp = isDisconnected !== true;
  if (link.isUp !== shouldBeUp) await ipBatch([`link set ${hostName} ${shouldBeUp ? 'up' : 'down'}`]);
}
