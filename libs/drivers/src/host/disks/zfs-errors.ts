import { SysTree } from '../resources/sys-tree.js';
import { zfsStates } from './disk-faults.js';
import { askDisk, type DiskProbe, type Problem } from './disk-probes.js';

/** A device with its counts of read, write and checksum errors. Those in other states show in the state of the pool. */
const DEVICE = /^\s+(\S+) +ONLINE +(\d\S*) +(\d\S*) +(\d\S*)/gm;

/** Errors that leave the state of a pool as it is. A suspended pool is not asked: its state says enough, and zpool may hang. */
export async function zfsProbes(tree = new SysTree(), ask = askDisk): Promise<DiskProbe[]> {
  const read = async (name: string): Promise<Problem[] | undefined> => {
    const result = await ask(['zpool', 'status', name]);
    // It may have been exported since.
    if (result === undefined || result.stderr.includes('no such pool')) return [];
    if (result.exitCode !== 0) throw new Error(result.stderr.trim() || `zpool ended with status ${result.exitCode}`);
    return problemsIn(result.stdout);
  };
  const working = (await zfsStates(tree)).filter(({ state }) => state === 'ONLINE' || state === 'DEGRADED');
  return working.map(({ name }) => ({ name, read: () => read(name) }));
}

function problemsIn(status: string): Problem[] {
  const lost = /^errors: (\d+) data error/m.exec(status)?.[1];
  if (lost !== undefined) return [{ problem: `has data errors that it could not repair: ${lost}`, isCritical: true }];
  const counted = [...status.matchAll(DEVICE)]
    .filter((row) => row.slice(2).some((count) => count !== '0'))
    .map(([, device, read, write, checksum]) => `${device} (read ${read}, write ${write}, checksum ${checksum})`);
  return counted.length === 0 ? [] : [{ problem: `has counted errors on ${counted.join(', ')}`, isCritical: false }];
}
