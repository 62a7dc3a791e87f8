/** Redundant storage of the host that has lost disks. It reads what the kernel has in memory, so a pool that hangs cannot block it. */
import { SysTree } from '../resources/sys-tree.js';

/** Members of different releases exchange this: add fields, and change none. */
export interface DiskFault {
  /** `zfs`, `btrfs`, `md` or `smart`. */
  readonly source: string;
  /** The ZFS pool, the UUID of the btrfs file system, or the path of the device. */
  readonly name: string;
  /** Completes a sentence about it, such as `is DEGRADED`. */
  readonly problem: string;
  /** Data is unreachable, or a disk is about to fail. Otherwise only redundancy is lost. */
  readonly isCritical: boolean;
}

export async function arrayFaults(tree = new SysTree()): Promise<DiskFault[]> {
  return (await Promise.all([zfsFaults(tree), btrfsFaults(tree), mdFaults(tree)])).flat();
}

export async function zfsStates(tree: SysTree): Promise<{ readonly name: string; readonly state: string }[]> {
  const pools = [];
  for (const name of await tree.list('/proc/spl/kstat/zfs')) {
    // The other entries are files with statistics.
    const state = await tree.text(`/proc/spl/kstat/zfs/${name}/state`);
    if (state !== undefined) pools.push({ name, state });
  }
  return pools;
}

/** TRANSITIONING is an import or export. */
async function zfsFaults(tree: SysTree): Promise<DiskFault[]> {
  return (await zfsStates(tree))
    .filter(({ state }) => state !== 'ONLINE' && state !== 'TRANSITIONING')
    .map(({ name, state }) => ({ source: 'zfs', name, problem: `is ${state}`, isCritical: state !== 'DEGRADED' }));
}

/** The container of an IMSM or DDF array is always inactive. Its arrays have a version such as `external:/md127/0`. */
const MD_CONTAINER = /^external:[^/-]/;

async function btrfsFaults(tree: SysTree): Promise<DiskFault[]> {
  const faults: DiskFault[] = [];
  for (const name of await tree.list('/sys/fs/btrfs'))
    for (const id of await tree.list(`/sys/fs/btrfs/${name}/devinfo`)) {
      const device = `/sys/fs/btrfs/${name}/devinfo/${id}`;
      // A disk that fails under a mounted file system is not marked as missing: only its counters grow.
      const counted = ((await tree.text(`${device}/error_stats`)) ?? '').split('\n').filter((line) => /^\w+ [1-9]/.test(line));
      const isMissing = (await tree.integer(`${device}/missing`)) === 1;
      const problem = isMissing ? `lacks its device ${id}` : `has counted errors on its device ${id}: ${counted.join(', ')}`;
      if (isMissing || counted.length > 0) faults.push({ source: 'btrfs', name, problem, isCritical: false });
    }
  return faults;
}

async function mdFaults(tree: SysTree): Promise<DiskFault[]> {
  const faults: DiskFault[] = [];
  for (const block of (await tree.list('/sys/block')).filter((name) => name.startsWith('md'))) {
    const read = (file: string): Promise<string | undefined> => tree.text(`/sys/block/${block}/md/${file}`);
    const [state, lost, disks, action] = await Promise.all(['array_state', 'degraded', 'raid_disks', 'sync_action'].map(read));
    const about = { source: 'md', name: `/dev/${block}` };
    // During a reshape, `raid_disks` is `NEW (OLD)`.
    const problem = `lacks ${lost} of its ${Number.parseInt(disks ?? '', 10)} disks${action === 'recover' ? ', and is being rebuilt' : ''}`;
    if (state === 'broken') faults.push({ ...about, problem: 'has failed', isCritical: true });
    else if (state === 'inactive' && !MD_CONTAINER.test((await read('metadata_version')) ?? ''))
      faults.push({ ...about, problem: 'is inactive: it was not started, and may lack disks', isCritical: true });
    else if (Number(lost ?? 0) > 0) faults.push({ ...about, problem, isCritical: false });
  }
  return faults;
}
