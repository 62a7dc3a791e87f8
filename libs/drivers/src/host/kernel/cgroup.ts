import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { Fault } from '@incus/base/fault.js';
import { parseMountinfo, type MountEntry } from '../disks/mount.js';
import { readdir, readFile, rmdir, writeFile } from '../lanes/files.js';

export type CgroupVersion = 'v1' | 'v2';

/** Where one controller (`memory`, `pids`, …) is found on this host. */
export interface CgroupController {
  readonly version: CgroupVersion;
  readonly mountPoint: string;
}

/**
 * How this host groups processes: `unified` (version 2 only), `legacy` (version 1 only) or `hybrid` (version 1
 * controllers beside a version 2 tree without any).
 */
export interface CgroupLayout {
  readonly kind: 'unified' | 'hybrid' | 'legacy';
  readonly controllers: ReadonlyMap<string, CgroupController>;
  /** Mount point of the version 2 tree; undefined when `legacy`. */
  readonly unified: string | undefined;
  /** Mount points of version 1 trees, named ones (`systemd`) included, each once. */
  readonly legacyMounts: ReadonlyMap<string, string>;
  /** Whether memory limits can count swap. */
  readonly swapAccounting: boolean;
  /** Whether groups have weights for block devices. */
  readonly diskWeights: boolean;
}

type Placed = Omit<CgroupLayout, 'swapAccounting' | 'diskWeights'>;

/** Options of a version 1 mount that are not the name of a controller. */
const V1_FLAGS: ReadonlySet<string> = new Set(['rw', 'ro', 'clone_children', 'noprefix', 'xattr', 'cpuset_v2_mode', 'none', 'all']);

/** Pure part of {@link detectCgroups}. @param available Content of `cgroup.controllers` at the root of the version 2 tree. */
export function layoutOf(mounts: readonly MountEntry[], available: string): Placed {
  const controllers = new Map<string, CgroupController>();
  const legacyMounts = new Map<string, string>();
  let unified: string | undefined;
  for (const mount of mounts) {
    // A second mount of a tree, as in a container's own directory, shows the same groups: the first is the host's.
    if (mount.type === 'cgroup2') unified ??= mount.mountPoint;
    if (mount.type !== 'cgroup') continue;
    for (const option of mount.superOptions.split(',')) {
      const name = option.startsWith('name=') ? option : option.split('=')[0];
      if (name === undefined || V1_FLAGS.has(name) || name.startsWith('release_agent') || legacyMounts.has(name)) continue;
      legacyMounts.set(name, mount.mountPoint);
      if (!name.startsWith('name=')) controllers.set(name, { version: 'v1', mountPoint: mount.mountPoint });
    }
  }
  if (unified !== undefined) {
    for (const name of available.split(/\s+/)) {
      if (name !== '' && !controllers.has(name)) controllers.set(name, { version: 'v2', mountPoint: unified });
    }
  }
  const kind = legacyMounts.size === 0 ? 'unified' : unified === undefined ? 'legacy' : 'hybrid';
  return { kind, controllers, unified, legacyMounts };
}

export async function detectCgroups(): Promise<CgroupLayout> {
  const mounts = parseMountinfo(await readFile('/proc/self/mountinfo', 'latin1'));
  const unified = mounts.find((mount) => mount.type === 'cgroup2')?.mountPoint;
  const layout = layoutOf(mounts, unified === undefined ? '' : await readFile(join(unified, 'cgroup.controllers'), 'utf8'));
  return { ...layout, swapAccounting: await hasSwapAccounting(layout), diskWeights: await hasDiskWeights(layout) };
}

/** Version 1 depends on the kernel's schedulers. In version 2 the file comes with the controller, if at all. */
async function hasDiskWeights(layout: Placed): Promise<boolean> {
  const legacy = layout.controllers.get('blkio');
  if (legacy?.version === 'v1') return (await readdir(legacy.mountPoint)).includes('blkio.weight');
  return layout.controllers.has('io');
}

async function hasSwapAccounting(layout: Placed): Promise<boolean> {
  const memory = layout.controllers.get('memory');
  if (memory === undefined) return false;
  if (memory.version === 'v1') return (await readdir(memory.mountPoint)).includes('memory.memsw.limit_in_bytes');
  // The root of a version 2 tree has no limits: look into the first group that has.
  for (const entry of await readdir(memory.mountPoint, { withFileTypes: true })) {
    if (!entry.isDirectory()) continue;
    const files = await readdir(join(memory.mountPoint, entry.name));
    if (files.includes('memory.max')) return files.includes('memory.swap.max');
  }
  return false;
}

/** The groups of one container, found through its init process; paths are absolute. */
export interface ContainerGroups {
  /** Directory per version 1 tree by the name it has in `/proc/PID/cgroup` (`memory`, `name=systemd`). */
  readonly legacy: ReadonlyMap<string, string>;
  readonly unified: string | undefined;
}

/**
 * The container's own groups, whatever groups its init moved into below them.
 * @param procCgroup Content of `/proc/PID/cgroup` of its init process.
 */
export function containerGroups(layout: CgroupLayout, procCgroup: string): ContainerGroups {
  const legacy = new Map<string, string>();
  let unified: string | undefined;
  for (const line of procCgroup.split('\n')) {
    // A guest can put a carriage return into the name of a cgroup.
    const match = /^\d+:([^:]*):(\/.*)$/s.exec(line);
    if (match === null) continue;
    const [, names = '', path = ''] = match;
    const own = payloadPath(path);
    if (names === '') {
      if (layout.unified !== undefined) unified = join(layout.unified, own);
      continue;
    }
    for (const name of names.split(',')) {
      const mountPoint = layout.legacyMounts.get(name);
      if (mountPoint !== undefined) legacy.set(name, join(mountPoint, own));
    }
  }
  return { legacy, unified };
}

/** Cuts behind the component LXC made for the container or its monitor; systemd inside works in groups of its own below. */
function payloadPath(path: string): string {
  const parts = path.split('/');
  const at = parts.findIndex((part) => /^lxc[.](payload|monitor)[.]/.test(part));
  return at < 0 ? path : parts.slice(0, at + 1).join('/');
}

/** Directory of a controller's group. Undefined: the host lacks the controller. */
export function controllerDir(layout: CgroupLayout, groups: ContainerGroups, controller: string): string | undefined {
  return layout.controllers.get(controller)?.version === 'v1' ? groups.legacy.get(controller) : groups.unified;
}

/** Reads one value of a group. Undefined: no such controller, file or group. */
export async function readGroup(dir: string | undefined, file: string): Promise<string | undefined> {
  if (dir === undefined) return undefined;
  try {
    return (await readFile(join(dir, file), 'utf8')).trim();
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === 'ENOENT' || code === 'ENODEV' || code === 'EOPNOTSUPP') return undefined;
    throw error;
  }
}

/** @throws Fault `internal` naming file and value: what the kernel refuses is mostly a value that makes no sense here. */
export async function writeGroup(dir: string, file: string, value: string): Promise<void> {
  try {
    await writeFile(join(dir, file), value, { flag: 'r+' });
  } catch (error) {
    throw new Fault('internal', `Failed setting cgroup value ${file}=${value}`, { dir }, { cause: error });
  }
}

/** Every directory of the container's groups, each once, as `incus-sidecar exec` wants them. */
export function joinableGroups(groups: ContainerGroups): string[] {
  const dirs = [...new Set(groups.legacy.values())];
  return groups.unified === undefined ? dirs : [...dirs, `unified:${groups.unified}`];
}

/** As {@link joinableGroups}, only those that count memory, CPU time and disk I/O. So a freezer of version 1 does not stop their members. */
export function chargedGroups(layout: CgroupLayout, groups: ContainerGroups): string[] {
  const dirs = ['memory', 'cpu', 'cpuacct', 'blkio', 'io'].flatMap((name) => {
    const dir = layout.controllers.has(name) ? controllerDir(layout, groups, name) : undefined;
    return dir === undefined ? [] : [dir === groups.unified ? `unified:${dir}` : dir];
  });
  return [...new Set(dirs)];
}

/** As {@link chargedGroups}, without the group of version 2, for which `HelperGroup` stands in. */
export const helperGroups = (layout: CgroupLayout, groups: ContainerGroups): string[] =>
  chargedGroups(layout, groups).filter((dir) => !dir.startsWith('unified:'));

/** Moves a process and its children, unless they are in a container's groups. @param groups As {@link helperGroups} returns them. */
export async function joinGroups(pid: number, groups: readonly string[]): Promise<void> {
  if (groups.length === 0) return;
  const [present, children] = await Promise.all(['cgroup', `task/${pid}/children`].map((file) => readGroup(`/proc/${pid}`, file)));
  if (present === undefined || present.includes('/lxc.payload.')) return;
  for (const dir of groups) await writeGroup(dir, 'cgroup.procs', String(pid));
  for (const child of children?.match(/\d+/g) ?? []) await joinGroups(Number(child), groups);
}

/** Directories that a group of this name at the root of every tree has or would have. */
export function rootGroups(layout: CgroupLayout, name: string): string[] {
  const trees = new Set([...layout.legacyMounts.values(), ...(layout.unified === undefined ? [] : [layout.unified])]);
  return [...trees].map((tree) => join(tree, name));
}

/** Removes a group and those below it. @returns false when processes are still in it: then it stays. */
export async function removeGroup(dir: string): Promise<boolean> {
  const entries = await readdir(dir, { withFileTypes: true }).catch(ignoreMissing);
  if (entries === undefined) return true;
  for (const entry of entries) if (entry.isDirectory()) await removeGroup(join(dir, entry.name));
  return rmdir(dir).then(
    () => true,
    (error: NodeJS.ErrnoException) => {
      if (error.code === 'ENOENT') return true;
      if (error.code === 'EBUSY') return false;
      throw error;
    },
  );
}

/** Time for the last processes of a group to end. */
const EMPTY_WAIT_MS = 2_000;
const EMPTY_POLL_MS = 5;

/** As {@link removeGroup}, for groups whose processes are ending. */
export async function removeWhenEmpty(dirs: readonly string[]): Promise<void> {
  let left = dirs;
  for (const deadline = Date.now() + EMPTY_WAIT_MS; left.length > 0 && Date.now() < deadline; await pause(EMPTY_POLL_MS)) {
    const removed = await Promise.all(left.map(removeGroup));
    left = left.filter((_dir, index) => removed[index] === false);
  }
}

function ignoreMissing(error: NodeJS.ErrnoException): undefined {
  if (error.code === 'ENOENT') return undefined;
  throw error;
}
