import { filtersBridges } from '../firewall/bridge-netfilter.js';
import { readdir, writeFile } from '../../host/lanes/files.js';

/**
 * With bridge netfilter, turns on hairpin mode for the ports of guests, so that an instance can reach itself through a forward.
 * @param isFiltered Bridge netfilter is on for this bridge, whatever the host's setting.
 */
export async function enableHairpin(bridge: string, isGuest: (port: string) => boolean, isFiltered = false): Promise<void> {
  if (!(isFiltered || (await filtersBridges(4)) || (await filtersBridges(6)))) return;
  // The port may just have been removed with its instance.
  for (const port of (await readdir(`/sys/class/net/${bridge}/brif`)).filter(isGuest))
    await writeFile(`/sys/class/net/${bridge}/brif/${port}/hairpin_mode`, '1').catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'ENOENT') throw error;
    });
}
