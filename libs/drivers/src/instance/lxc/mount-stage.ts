/**
 * The one way of a mount into a container. `incus-sidecar stage-all` gives it its final flags, propagation and owners on the host. It then
 * reaches the container in a copy of the host's mount namespace, and the kernel locks its flags in that copy.
 */
import { join, relative } from 'node:path';
import { type MountOptions, parseMountOptions } from '@incus/api/devices/mount-options.js';
import { Fault } from '@incus/base/fault.js';
import { mountPointsBelow, unmountBelow, unmountFileSystem } from '../../host/disks/mount.js';
import { ifPresent } from '../../host/files/if-present.js';
import { mkdir, realpath, rmdir } from '../../host/lanes/files.js';
import { run } from '../../host/programs/process.js';
import { type IdRange, idMapText, largestRange, rootOf } from '../spec/id-range.js';
import type { MountSpec } from '../spec/mount.js';
import type { LxcPaths } from './lxc-start.js';
import { MadeSources } from './made-sources.js';

/** Below the instance's directory in `devices`. It exists only while mounts are handed over. */
export const STAGE = 'stage';

/** As long as LXC gets for a start. */
const STAGE_WAIT_MS = 60_000;

export interface Receiver {
  readonly key: string;
  /** Empty for a privileged container. */
  readonly idmap: readonly IdRange[];
  /** Process 1 of a running container. Its map counts instead of `idmap`, which may be that of the next start. */
  readonly pid?: number;
  /** It runs the command that stages the mounts once more. */
  readonly stagesAgain?: boolean;
}

/** A mount whose source has passed `withHostPath`, or belongs to the daemon. */
export interface CheckedMount extends MountSpec {
  /** The source has no symbolic links, and the stage follows none. */
  readonly isExact?: boolean;
}

/** The options of a mount, with what its other fields say. */
export function optionsOf(mount: MountSpec): MountOptions {
  const words = [...mount.options, ...(mount.readonly ? ['ro'] : []), ...(mount.recursive ? ['rbind'] : [])];
  return parseMountOptions([...(mount.idmapped ? ['idmap=container'] : []), ...words]);
}

/** For `mount-options.c`. */
export function sidecarWords({ flags, accessTimes, isRecursive }: MountOptions, propagation: 'private' | 'slave' | 'shared'): string[] {
  return [...flags, ...(accessTimes === undefined ? [] : [accessTimes]), propagation, ...(isRecursive ? ['recursive'] : [])];
}

/**
 * Calls `use` with the mounts in the same order, each with its staged source, and with the command that has staged them. After a crash, `MadeSources.removeAll` cleans up.
 * @throws Fault naming the device
 */
export async function withStagedMounts<T>(
  paths: LxcPaths,
  receiver: Receiver,
  mounts: readonly CheckedMount[],
  use: (staged: MountSpec[], command: readonly string[]) => Promise<T>,
): Promise<T> {
  const directory = join(paths.devicesDir, receiver.key);
  const base = join(directory, STAGE);
  const sources = new MadeSources(paths.devicesDir, paths.sidecarPath);
  await mkdir(directory, { recursive: true, mode: 0o711 });
  const dropSources = async (): Promise<void> => {
    for (const mount of mounts) await sources.staged(mount);
  };
  let command: readonly string[];
  try {
    for (const mount of mounts) await sources.make(mount);
    command = await stage(paths.sidecarPath, base, receiver, mounts);
  } catch (error) {
    await unmountBelow(base);
    await ifPresent(rmdir(base));
    await dropSources();
    throw error;
  }
  const staged = mounts.map((mount, index) => ({ ...mount, source: join(base, String(index)) }));
  try {
    if (receiver.stagesAgain !== true) await dropSources();
    return await use(staged, command);
  } finally {
    await unmountFileSystem(base);
    await rmdir(base);
    if (receiver.stagesAgain === true) await dropSources();
  }
}

/** @returns The command that it has run. */
async function stage(sidecarPath: string, base: string, receiver: Receiver, mounts: readonly CheckedMount[]): Promise<readonly string[]> {
  const { idmap, pid } = receiver;
  const owner = pid === undefined ? stagingOwner(idmap) : [0, 0];
  const maps = [idMapText(idmap, 'uid'), idMapText(idmap, 'gid')];
  const sources = await Promise.all(mounts.map((mount) => sourceWords(mount, receiver)));
  const command = [sidecarPath, 'stage-all', base, ...owner.map(String), ...maps, ...sources.flat()] as const;
  const { exitCode, stdout, stderr } = await run(command, { timeoutMs: STAGE_WAIT_MS });
  if (exitCode === 0) return command;
  const failed = mounts[Number(stdout.trim().split('\n').at(-1))];
  throw new Fault('invalid', `Failed to start device "${failed?.device ?? ''}": ${stderr.trim() || `exit status ${exitCode}`}`);
}

async function sourceWords(mount: CheckedMount, { idmap, pid }: Receiver): Promise<string[]> {
  const { made, source, isExact = false } = mount;
  const options = optionsOf(mount);
  const [directory, path] = made?.kind === 'part' ? [made.directory, made.path] : [source, ''];
  const isAuto = mount.shiftsIfPossible === true && options.idmap === undefined && idmap.length > 0;
  const hasIdMap = idmap.length > 0 || (pid !== undefined && mount.idmapped);
  const ofContainer = hasIdMap && (isAuto || options.idmap === 'container');
  const userns = ofContainer ? String(pid ?? 'maps') : options.idmap?.startsWith('/') === true ? options.idmap : '';
  const below = isAuto && options.isRecursive ? await mountPointsIn(await realpath(join(directory, path))) : [];
  // The container may share the mount with its own services. Nothing goes back to the host.
  const propagation = options.propagation === 'slave' || options.propagation === 'shared' ? 'slave' : 'private';
  const words = [
    ...sidecarWords({ ...options, isRecursive: options.isRecursive && !isAuto }, propagation),
    ...(isAuto ? ['auto'] : []),
    ...(isExact ? ['exact'] : []),
  ];
  return [directory, path, words.join(','), userns, String(below.length), ...below];
}

/** Relative to the directory, parents first. */
async function mountPointsIn(directory: string): Promise<string[]> {
  const points = await mountPointsBelow(directory === '/' ? '' : directory);
  return [...new Set(points.map((point) => relative(directory, point)))].filter((path) => path !== '').sort();
}

/**
 * A staged directory may be private, so only the group of the container's root may pass to it. That root must not own the stage:
 * `raw.idmap` can make it a user of the host, who could put links where the daemon writes.
 *
 * If that group is one of the host, two IDs of the container's own range get the stage. Its root passes by its capabilities,
 * which users of the host lack.
 */
export function stagingOwner(idmap: readonly IdRange[]): [uid: number, gid: number] {
  const { gid } = rootOf(idmap);
  const users = largestRange(idmap, 'uid');
  const groups = largestRange(idmap, 'gid');
  if (users === undefined || groups === undefined || groups.hostId - groups.containerId === gid) return [0, gid];
  return [users.hostId + users.count - 1, groups.hostId + groups.count - 1];
}
