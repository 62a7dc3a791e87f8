import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import { parseMountinfo } from '@incus/drivers/host/disks/mount.js';
import { run } from '@incus/drivers/host/programs/process.js';

/** Where snapd keeps the mounts that a snap sees, also while none of its programs runs. */
const keptNamespace = (snap: string): string => `/run/snapd/ns/${snap}.mnt`;

/** The mount namespaces of the snap and of its helpers, which keep an older one if they outlive a refresh. */
function namespacesOf(snap: string): string[] {
  const found = new Map<number, string>();
  const own = statSync('/proc/self/ns/mnt').ino;
  const processes = readdirSync('/proc')
    .filter((pid) => /^\d+$/.test(pid) && isOfSnap(snap, pid))
    .map((pid) => `/proc/${pid}/ns/mnt`);
  for (const path of [keptNamespace(snap), ...processes]) {
    // Processes end at any time: the daemon has just stopped.
    const ino = statSync(path, { throwIfNoEntry: false })?.ino ?? own;
    if (ino !== own && !found.has(ino)) found.set(ino, path);
  }
  return [...found.values()];
}

function isOfSnap(snap: string, pid: string): boolean {
  try {
    return readFileSync(`/proc/${pid}/environ`, 'latin1').split('\0').includes(`SNAP_NAME=${snap}`);
  } catch {
    // It has ended.
    return false;
  }
}

/** Pools on disks and in files are mounted where only the snap sees it, and would stay in use after it has stopped. */
export async function unmountPoolsOfSnap(snap: string, dir: string): Promise<void> {
  const pools = `${join(dir, 'storage-pools')}/`;
  for (const namespace of namespacesOf(snap)) {
    const inside = ['nsenter', `--mount=${namespace}`] as const;
    const { exitCode, stdout, stderr } = await run([...inside, 'cat', '/proc/self/mountinfo']);
    if (exitCode !== 0 && !existsSync(namespace)) continue;
    if (exitCode !== 0) throw new Fault('internal', `Could not read the mounts of the snap "${snap}": ${stderr.trim()}`);
    const mounts = parseMountinfo(stdout);
    const points = mounts.flatMap(({ mountPoint }) => (mountPoint.startsWith(pools) ? [mountPoint] : []));
    // Newest first. A mount that is shared with another namespace may be gone by now.
    for (const point of points.reverse()) await run([...inside, 'umount', point]);
  }
}
