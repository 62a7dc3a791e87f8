import { join, normalize } from 'node:path';
import { ifPresent } from '../../host/files/if-present.js';
import { deviceNumber } from '../../host/device-number.js';
import type { ContainerSpec } from '../spec/instance-spec.js';
import type { MountSpec } from '../spec/mount.js';
import { readdir, readFile, realpath, stat } from '../../host/lanes/files.js';
import { parseRawLxc } from './lxc-config.js';

/** Their minor numbers are unrelated devices: `mem` and `misc`. */
const MIXED_MAJORS: ReadonlySet<number> = new Set([1, 10]);
/** Users of the host write there, and they hold no devices. */
const USER_DIRECTORIES = /^\/dev\/(shm|mqueue|hugepages)(\/|$)/;

/**
 * Rules for the host's devices that an unprivileged container gets by a bind mount from `/dev`: a `disk` device, `zfs.delegate`, or
 * `lxc.mount.entry` in `raw.lxc`. Nodes in volumes and in other directories get no rule.
 */
export async function mountedDeviceRules({
  privileged,
  mounts,
  config,
}: Pick<ContainerSpec, 'privileged' | 'mounts' | 'config'>): Promise<string[]> {
  if (privileged) return [];
  const raw = parseRawLxc(config['raw.lxc'] ?? '').flatMap(([key, value]) => (key === 'lxc.mount.entry' ? value.split(/\s/, 1) : []));
  const rules = new Set<string>();
  for (const source of [...raw, ...(await Promise.all(mounts.map(sourceOf)))]) {
    if (source === undefined || !isInDev(normalize(source))) continue;
    for (const rule of await rulesFor(source, false)) rules.add(rule);
  }
  return [...rules];
}

export const isInDev = (path: string): boolean => /^\/dev(\/|$)/.test(path) && !USER_DIRECTORIES.test(path);

/** Undefined for a device node that the daemon makes, a block device that it mounts, and a link that leaves the allowed directory. */
async function sourceOf({ source, made }: MountSpec): Promise<string | undefined> {
  if (made === undefined) return source;
  if (made.kind !== 'part' || !isInDev(made.directory)) return undefined;
  const path = await ifPresent(realpath(join(made.directory, made.path)));
  return `${path}/`.startsWith(join(made.directory, '/')) ? path : undefined;
}

/** @param isInDirectory More devices of its kind can appear there later, as in `/dev/bus/usb`. */
async function rulesFor(path: string, isInDirectory: boolean): Promise<string[]> {
  const found = await ifPresent(stat(path));
  if (found === undefined) return [];
  const { major, minor } = deviceNumber(found.rdev);
  if (found.isBlockDevice()) return [`b ${major}:${minor} rwm`];
  if (found.isCharacterDevice()) return [`c ${major}:${isInDirectory && !MIXED_MAJORS.has(major) ? '*' : minor} rwm`];
  if (!found.isDirectory() || !isInDev(path)) return [];
  const entries = ((await ifPresent(readdir(path, { withFileTypes: true }))) ?? []).filter((entry) => !entry.isSymbolicLink());
  return (await Promise.all(entries.map(({ name }) => rulesFor(join(path, name), true)))).flat();
}

/**
 * Whether a running container was started with a device allow-list. Earlier versions gave unprivileged containers none, and under
 * cgroup 2 the first rule for such a container would become its whole list.
 * @param configFile The `lxc.conf` of its start. A container that was taken over may have none.
 */
export async function hasAllowList(configFile: string): Promise<boolean> {
  return /^lxc\.cgroup2?\.devices\.deny = a$/m.test((await ifPresent(readFile(configFile, 'utf8'))) ?? '');
}

/** Under cgroup 1, the groups that systemd or a nested container has created below this one. Parents come first. */
export async function groupsBelow(group: string): Promise<string[]> {
  const groups = [group];
  for (const parent of groups)
    for (const entry of (await ifPresent(readdir(parent, { withFileTypes: true }))) ?? [])
      if (entry.isDirectory()) groups.push(join(parent, entry.name));
  return groups.slice(1);
}
