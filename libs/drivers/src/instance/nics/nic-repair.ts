/** Compares the host side of a running instance's NICs with their specs. Call these while holding the instance's lock. */
import { quote } from '@incus/api/values/go-text.js';
import { ipBatch } from '../../host/network/ip.js';
import { ownRules } from '../../network/firewall/own-rules.js';
import { exists } from '../../network/links/link-files.js';
import type { NicSpec } from '../spec/nic.js';
import { placingLines, runHostCommands } from './host-interface.js';
import { claimableRoutes } from './host-routes.js';
import { NicHostSide, sourceRules } from './nic-host-side.js';
import { priorityRules } from './nic-limits.js';
import { bindPort, bridgeOf } from './switch-ports.js';

/** For an instance that an earlier daemon started. The filters of bridged NICs are written again instead. */
export function adoptNicRules(key: string, nics: readonly NicSpec[]): void {
  for (const nic of nics) {
    if (nic.kind === 'routed') ownRules.adopt(sourceRules(key, nic));
    if (nic.hostName !== '' && nic.limits?.priority !== undefined) ownRules.adopt(priorityRules(key, nic.hostName, nic.limits.priority));
  }
}

/** Whether the interface exists, and is the port of nothing. It costs no process, so ask it before building a spec. */
export const lacksBridge = async (hostName: string): Promise<boolean> =>
  (await exists(`/sys/class/net/${hostName}`)) && !(await exists(`/sys/class/net/${hostName}/master`));

/** A NIC that the operator has moved to a different bridge of Linux is left there. @returns What is wrong, if anything */
export async function nicFault({ kind, device, hostName, parent, switchPort, routes }: NicSpec): Promise<string | undefined> {
  if (kind !== 'bridged' || !parent) return undefined;
  // A switch in user space is not the master of its ports.
  const isOnSwitch = async (): Promise<boolean> => switchPort !== undefined && (await bridgeOf(switchPort).portNames()).includes(hostName);
  if ((await lacksBridge(hostName)) && !(await isOnSwitch())) return `NIC ${quote(device)} is not attached to bridge ${quote(parent)}`;
  // The kernel drops them when the bridge goes down or loses its last address.
  const lost = await claimableRoutes(routes, new Set());
  return lost.length === 0 ? undefined : `NIC ${quote(device)} lacks its route to ${lost.join(' and ')}`;
}

/** Makes the NIC a port of its bridge again, with its VLANs, isolation, pinned MAC address and routes. */
export async function reattachNic(runDir: string, key: string, nic: NicSpec): Promise<void> {
  await ipBatch(placingLines(nic));
  try {
    await runHostCommands(nic);
    await bindPort(nic);
  } catch (error) {
    // A port without its VLANs would be in the wrong network, and the next comparison would find nothing to repair.
    if (nic.switchPort === undefined) await ipBatch([`link set ${nic.hostName} nomaster`]);
    throw error;
  }
  await new NicHostSide(runDir, key).restoreRoutes(nic);
}
