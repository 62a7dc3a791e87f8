import { join } from 'node:path';
import { invalid } from '@incus/base/fault.js';
import { DISK_FILE } from '../disk/disk-file.js';
import { ifPresent } from '../host/files/if-present.js';
import { constants, lstat, readdir, readFile, readlink } from '../host/lanes/files.js';
import type { TreeEntry } from './served-tree.js';

/** The disk is read separately, and a backup has no saved memory. The daemon writes `backup.yaml` and the agent's `config` anew. */
const LEFT_OUT: ReadonlySet<string> = new Set([DISK_FILE, 'state', 'backup.yaml', 'config', 'lost+found', '.zfs']);
/** They are held in memory. The NVRAM of an arm64 VM has 64 MiB. */
const BYTES_MAX = 160 * 1024 ** 2;
const ENTRIES_MAX = 10_000;

/** Reads the files beside a VM's disk: NVRAM, TPM state, metadata and templates. @throws Fault `invalid` when they are too large */
export function readSideFiles(volume: string): Promise<TreeEntry[]> {
  const used = { bytes: 0, entries: 0 };
  const read = async (directory: string): Promise<TreeEntry[]> => {
    const entries: TreeEntry[] = [];
    for (const name of await readdir(directory)) {
      const path = join(directory, name);
      // swtpm writes a temporary file, and renames it.
      const found = directory === volume && LEFT_OUT.has(name) ? undefined : await ifPresent(lstat(path));
      if (found === undefined || found.isSocket()) continue;
      if ((used.bytes += found.size) > BYTES_MAX || ++used.entries > ENTRIES_MAX)
        throw invalid(
          `The files beside the VM's disk exceed ${BYTES_MAX / 1024 ** 2} MiB or ${ENTRIES_MAX} entries. Remove some in ${volume}`,
        );
      const attributes = { name, mode: found.mode, uid: found.uid, gid: found.gid, mtime: found.mtime.toISOString() };
      if (found.isDirectory()) entries.push({ ...attributes, type: 'dir', entries: await read(path) });
      else if (found.isSymbolicLink()) entries.push({ ...attributes, type: 'symlink', target: await readlink(path) });
      else if (!found.isFile()) throw invalid(`${JSON.stringify(path)} is a device node or a pipe. Remove it`);
      else
        entries.push({ ...attributes, type: 'file', content: await readFile(path, { flag: constants.O_RDONLY | constants.O_NOFOLLOW }) });
    }
    return entries;
  };
  return read(volume);
}
