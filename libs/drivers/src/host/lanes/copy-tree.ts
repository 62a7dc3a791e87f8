import type { Stats } from 'node:fs';
import { dirname, join } from 'node:path';
import { invalid } from '@incus/base/fault.js';
import { dataRanges } from './data-ranges.js';
import { chmod, copyFile, type FileHandle, lstat, mkdir, open, readdir, readlink, rm, utimes } from './files.js';
import { change, runStep } from './steps.js';

const CHUNK_BYTES = 1024 ** 2;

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
  const hasHoles = found.size - found.blocks * 512 >= CHUNK_BYTES;
  await (hasHoles ? copySparse(from, to, found) : copyFile(from, to));
  await utimes(to, found.atime, found.mtime);
}

/** `copyFile` would fill the holes. */
async function copySparse(from: string, to: string, { size, mode }: Stats): Promise<void> {
  const source = await open(from, 'r');
  try {
    const target = await open(to, 'w', 0o600);
    try {
      await copyData(source, target, size);
    } finally {
      await target.close();
    }
  } finally {
    await source.close();
  }
  await chmod(to, mode & 0o7777);
}

async function copyData(source: FileHandle, target: FileHandle, size: number): Promise<void> {
  const buffer = Buffer.allocUnsafe(CHUNK_BYTES);
  await target.truncate(size);
  for await (const { start, end } of dataRanges(source, size)) {
    for (let at = start; at < end;) {
      const { bytesRead } = await source.read(buffer, 0, Math.min(CHUNK_BYTES, end - at), at);
      if (bytesRead === 0) return;
      at += (await target.write(buffer, 0, bytesRead, at)).bytesWritten;
    }
  }
}

async function copyDirectory(from: string, to: string, mode: number): Promise<void> {
  const isNew = (await mkdir(to, { recursive: true })) !== undefined;
  if (!isNew && !(await lstat(to)).isDirectory()) throw invalid(`Cannot copy the directory "${from}" over the link "${to}"`);
  for (const name of await readdir(from)) await copyEntry(join(from, name), join(to, name));
  if (isNew) await chmod(to, mode & 0o7777);
}
