import { listItems } from '@incus/api/values/go-text.js';
import type { ExternalInterface } from '../config/bridge-settings.js';
import { defaultDevice, tunnelNames, tunnelOf } from '../config/tunnels.js';

type Config = Readonly<Record<string, string>>;

/** Interface of the host for one end of a tunnel. */
export const tunnelInterface = (network: string, name: string, index: number): string => `${network}-${name}-${index}`;

export const hasTunnels = (config: Config): boolean => tunnelNames(config).length > 0;

/** Interfaces of the host that are the network's tunnels, one for each remote end. @throws Fault without a default route that one needs */
export async function tunnelInterfaces(network: string, config: Config): Promise<ExternalInterface[]> {
  const tunnels = tunnelNames(config).flatMap((name) => {
    const remotes = listItems(config[`tunnel.${name}.remote`]);
    return (remotes.length === 0 ? [''] : remotes).flatMap((remote, index) => {
      const get = (key: string): string => (key === `tunnel.${name}.remote` ? remote : (config[key] ?? ''));
      const tunnel = tunnelOf(get, network, name);
      return tunnel === undefined ? [] : [{ ...tunnel, name: tunnelInterface(network, name, index) }];
    });
  });
  const device = await defaultDevice(tunnels);
  return tunnels.map(({ name, type, needsDefaultDevice }) => ({
    ...{ name, vlan: undefined },
    tunnel: [...type, ...(needsDefaultDevice && device !== undefined ? ['dev', device] : [])].join(' '),
  }));
}
