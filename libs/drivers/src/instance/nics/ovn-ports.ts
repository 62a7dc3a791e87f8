import { ipBatch } from '../../host/ip.js';
import { OpenVSwitch } from '../../ovsdb/open-vswitch.js';
import type { NicSpec } from '../spec/nic.js';
import { describeInterface } from './taken-interface.js';

/** The host side of an interface as a port of Open vSwitch. Each function does nothing for interfaces that are not on OVN. */

export type HostPort = Pick<NicSpec, 'ovnPort' | 'hostName'>;

/** OVN sends the interface's packets to this host from now on. Safe to repeat. */
export async function bindPort({ ovnPort, hostName }: HostPort): Promise<void> {
  if (ovnPort !== undefined) await new OpenVSwitch({ addresses: ovnPort.openVSwitch }).attach({ ...ovnPort, name: hostName });
}

/** For an instance that still runs on another member. Two hosts with one logical port would take it from each other twice a second. */
export async function addUnboundPort({ ovnPort, hostName }: HostPort): Promise<void> {
  if (ovnPort !== undefined) await new OpenVSwitch({ addresses: ovnPort.openVSwitch }).attach({ bridge: ovnPort.bridge, name: hostName });
}

/** For an interface that was created after its port: sets it up or down again if Open vSwitch has undone that. */
export async function confirmLink({ ovnPort, hostName, isDisconnected }: NicSpec): Promise<void> {
  if (ovnPort === undefined) return;
  await new OpenVSwitch({ addresses: ovnPort.openVSwitch }).untilOpened({ ...ovnPort, name: hostName });
  const link = describeInterface(hostName);
  // The instance has ended already, and its interface with it.
  if (link === undefined) return;
  const shouldBeUp = isDisconnected !== true;
  if (link.isUp !== shouldBeUp) await ipBatch([`link set ${hostName} ${shouldBeUp ? 'up' : 'down'}`]);
}
