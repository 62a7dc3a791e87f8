import { dirname, join } from 'node:path';
import { invalid } from '@incus/base/fault.js';
import { chmod, copyFile, lstat, mkdir, readdir, readlink, rm, utimes } from './files.js';
import { change, runStep } from './steps.js';

/** Copies a few files, with their modes and times, over what is there. Links stay links, and sockets are left out. Volumes need `TreeCopier`. */
export async function copySmallTree(from: string, to: string): Promise<void> {
  await mkdir(dirname(to), { recursive: true });
  await copyEntry(from, to);
}

async function copyEntry(from: string, to: string): Promise<void> {
  const found = await lstat(from);
  if (found.isSymbolicLink()) return runStep(change.rm(to, { force: true }), change.symlink(await readlink(from), to));
  if (found.isDirectory()) return copyDirectory(from, to, found.mode);
  // Such as those that swtpm leaves behind under Incus and LXD.
  if (found.isSocket()) return;
  if (!found.isFile()) throw invalid(`Cannot copy "${from}": it is not a file, a directory or a link`);
  await rm(to, { force: true });
  await copyFile(from, to);
  await utimes(to, found.atime, found.mtime);
}

async function copyDirectory(from: string, to: string, mode: number): Promise<void> {
  const isNew = (await mkdir(to, { recursive: true })) !== undefined;
  if (!isNew && !(await lstat(to)).isDirectory()) throw invalid(`Cannot copy the directory "${from}" over the link "${to}"`);
  for (const name of await readdir(from)) await copyEntry(join(from, name), join(to, name));
  if (isNew) await chmod(to, mode & 0o7777);
}
