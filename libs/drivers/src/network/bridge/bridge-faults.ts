import type { BridgeSettings } from '../config/bridge-settings.js';
import { exists } from '../links/link-files.js';
import { wantedParts } from './bridge-links.js';
import type { HostBridge } from './host-bridge.js';

/** What the interface of a managed bridge lacks, as sentences. The operator's additions do not count. */
export async function bridgeFaults(bridge: HostBridge, settings: BridgeSettings): Promise<string[]> {
  if (await bridge.isForeign('')) return ['A different interface has taken the name of the bridge'];
  const observed = (await exists(`/sys/class/net/${bridge.name}`)) ? (await bridge.observe())?.bridge : undefined;
  if (observed === undefined) return ['The bridge is missing'];
  if (!observed.up) return ['The bridge is down'];
  const { addresses, routes } = wantedParts(settings);
  return [
    ...addresses.filter((address) => !observed.addresses.includes(address)).map((address) => `The bridge lacks the address ${address}`),
    ...routes.filter((route) => !observed.routes.includes(route)).map((route) => `The route to ${route} is missing`),
  ];
}
