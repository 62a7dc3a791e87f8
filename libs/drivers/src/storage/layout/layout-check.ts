import { join } from 'node:path';
import { type Fault, invalid } from '@incus/base/fault.js';
import type { VolumeRef } from '../contract/specs.js';
import { type Dirent, opendir } from '../../host/lanes/files.js';

/** Links that Incus makes in the volume of a VM. The host uses only the last part of the first one's target, and never the second. */
const VM_LINKS: ReadonlySet<string> = new Set(['qemu.nvram', 'config/lxd-agent']);
/** The LXC tools load `config` from a container's directory, and run its hooks as root when they find `partial`. */
const LXC_FILES: ReadonlySet<string> = new Set(['config', 'partial']);
/** Listed where a pool has `snapdir=visible`. The host opens nothing in it. */
const ZFS_SNAPSHOTS = '.zfs';
const FILES: ReadonlySet<string> = new Set(['metadata.yaml', 'backup.yaml', 'config.json', 'root.img']);
const DIRECTORIES: ReadonlySet<string> = new Set(['rootfs', 'templates']);

/**
 * The daemon, LXC and QEMU open the files beside a container's `rootfs`, and all files of a VM or block volume, on the host. So these
 * must be plain files and directories. The cost does not depend on what is in `rootfs`.
 *
 * @param path Directory of a volume or snapshot. It may be read-only.
 * @throws Fault `invalid`, naming the file
 */
export async function checkLayout(path: string, { type, content = 'filesystem' }: Pick<VolumeRef, 'type' | 'content'>): Promise<void> {
  // The S3 server opens only plain files, and checks that itself.
  if (type === 'bucket' || (type === 'custom' && content === 'filesystem')) return;
  let hasRootfs = false;
  const pending = [''];
  for (let directory = pending.pop(); directory !== undefined; directory = pending.pop()) {
    for await (const entry of await opendir(join(path, directory))) {
      const name = join(directory, entry.name);
      const problem = problemOf(name, entry, type);
      if (problem !== undefined) throw unsafe(name, problem);
      if (type === 'container' && name === 'rootfs') hasRootfs = true;
      else if (entry.isDirectory() && name !== ZFS_SNAPSHOTS) pending.push(name);
    }
  }
  if (type === 'container' && !hasRootfs) throw invalid('The volume of the container is missing a rootfs');
}

function problemOf(name: string, entry: Dirent, type: VolumeRef['type']): string | undefined {
  if (type === 'container' && LXC_FILES.has(name)) return 'would be loaded by LXC on the host';
  // Such a name cannot be looked at again: Node has replaced bytes of it.
  if (entry.isDirectory() && name.includes('\uFFFD')) return 'has a name that is not UTF-8';
  if (entry.isSymbolicLink()) return type === 'virtual-machine' && VM_LINKS.has(name) ? undefined : 'is a symbolic link';
  if (FILES.has(name)) return entry.isFile() ? undefined : 'is not a regular file';
  if (DIRECTORIES.has(name)) return entry.isDirectory() ? undefined : 'is not a directory';
  // Incus leaves the socket of swtpm beside its state. A socket without a listener leads nowhere.
  return entry.isFile() || entry.isDirectory() || entry.isSocket() ? undefined : 'is a device node or a pipe';
}

const unsafe = (name: string, problem: string): Fault =>
  invalid(`Unsafe file in the volume: ${JSON.stringify(name.slice(0, 200))} ${problem}. Remove or replace it`);
