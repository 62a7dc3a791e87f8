import { readFileSync } from 'node:fs';
import { libc } from '../libc.js';
import { runOk } from '../programs/process.js';

/** One line of `/proc/PID/mountinfo`, decoded. */
export interface MountEntry {
  readonly id: number;
  readonly parentId: number;
  /** `major:minor` of the file system. */
  readonly device: string;
  /** What part of the file system is shown. */
  readonly root: string;
  readonly mountPoint: string;
  readonly options: string;
  /** `shared:N`, `master:N`, … */
  readonly propagation: readonly string[];
  readonly type: string;
  readonly source: string;
  readonly superOptions: string;
}

/** The kernel writes space, tab, newline and backslash as octal; the file holds bytes, so it is read as latin1. */
function decodePath(field: string): string {
  const bytes = field.replace(/\\([0-7]{3})/g, (_match, digits: string) => String.fromCharCode(Number.parseInt(digits, 8)));
  return Buffer.from(bytes, 'latin1').toString('utf8');
}

/** @param text A mountinfo file read as latin1. Lines that do not parse are left out. */
export function parseMountinfo(text: string): MountEntry[] {
  const entries: MountEntry[] = [];
  for (const line of text.split('\n')) {
    const [left, right] = line.split(' - ', 2);
    const fields = left?.split(' ') ?? [];
    const behind = right?.split(' ') ?? [];
    if (fields.length < 6 || behind.length < 2) continue;
    const [id = '', parent = '', device = '', root = '', mountPoint = '', options = '', ...propagation] = fields;
    const [type = '', source = '', superOptions = ''] = behind;
    entries.push({
      id: Number(id),
      parentId: Number(parent),
      device,
      root: decodePath(root),
      mountPoint: decodePath(mountPoint),
      options,
      propagation,
      type,
      source: decodePath(source),
      superOptions,
    });
  }
  return entries;
}

/** The kernel answers from memory, so the five trips of an asynchronous read would cost more than the read. */
export async function readMounts(): Promise<MountEntry[]> {
  return parseMountinfo(readFileSync('/proc/self/mountinfo', 'latin1'));
}

/** Mount points at or below `path`, in the order in which they come off. */
export async function mountPointsBelow(path: string): Promise<string[]> {
  const points = (await readMounts()).map((entry) => entry.mountPoint);
  // Later mounts cover earlier ones, so the newest comes off first.
  return points.filter((point) => point === path || point.startsWith(`${path}/`)).reverse();
}

/** Takes off everything at or below `path`; what is in use goes when its last user does. */
export async function unmountBelow(path: string): Promise<void> {
  for (const point of await mountPointsBelow(path)) await runOk(['umount', '--lazy', '--no-canonicalize', '--', point]);
}

/** Mounts a file system without starting a program for it; that one is left to say what is wrong. */
export async function mountFileSystem(source: string, path: string, type: string): Promise<void> {
  if (await libc().mount(source, path, type)) return;
  // Without the helper program: mount.zfs skips a zoned dataset, and exits with 0.
  await runOk(['mount', '--internal-only', '--no-canonicalize', '-t', type, '--', source, path]);
}

/** Takes off what is mounted at a path: at once where nobody is in the way, so that it is free when this resolves. */
export async function unmountFileSystem(path: string): Promise<void> {
  if ((await libc().unmount(path, false)) || (await libc().unmount(path, true))) return;
  await runOk(['umount', '--lazy', '--no-canonicalize', '--', path]);
}

export async function bindMount(source: string, target: string, options: readonly string[] = []): Promise<void> {
  await runOk(['mount', '--bind', ...(options.length === 0 ? [] : ['-o', options.join(',')]), '--', source, target]);
}

/** Starts no program unless it fails; then `mount` tries again, and says what is wrong. */
export async function bindReadOnly(source: string, target: string): Promise<void> {
  if (await libc().bindReadOnly(source, target)) return;
  await libc().unmount(target, true);
  await bindMount(source, target, ['ro']);
}
