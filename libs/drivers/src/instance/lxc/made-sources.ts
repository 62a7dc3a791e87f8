import { dirname, join } from 'node:path';
import { fileSystemOptions, parseMountOptions } from '@incus/api/devices/mount-options.js';
import { faultFrom, invalid } from '@incus/base/fault.js';
import { ifPresent } from '../../host/files/if-present.js';
import { deviceNumber } from '../../host/device-number.js';
import { unmountBelow } from '../../host/disks/mount.js';
import { run, runOk } from '../../host/programs/process.js';
import { mountCephfs } from '../../storage/cephfs/kernel-mount.js';
import { nodeMountOf, withShadows } from '../spec/device-node.js';
import type { MountSpec } from '../spec/mount.js';
import type { BlockFileSystem, CephfsDirectory, DeviceNode, Subdirectory } from '../spec/made-source.js';
import { chmod, chown, isPresent, lstat, mkdir, readdir, rm, rmdir, stat } from '../../host/lanes/files.js';
import { mountTmpfs } from './tmpfs-mounts.js';
import { openCreating } from './volume-directories.js';

/** What an instance's directory has only until the container has got its mounts. */
const STAGED_NAMES = /^(stage$|application\.(files|shm)$|(disk|lower|upper)\.)/;

/** Creates the sources of mounts on the host, in a directory for each instance below `devices`. */
export class MadeSources {
  constructor(
    private readonly devicesDir: string,
    private readonly sidecarPath: string,
  ) {}

  /** Before the mount is staged. @throws Fault naming the device */
  async make(mount: MountSpec): Promise<void> {
    const { device, source, made } = mount;
    if (made === undefined) return;
    await mkdir(dirname(source), { recursive: true, mode: 0o711 });
    try {
      if (made.kind === 'node') await makeNode(source, made);
      else if (made.kind === 'part') await createMissing(made);
      else if (made.kind === 'tmpfs') await mountTmpfs(this.sidecarPath, mount, made);
      else await mountOnHost(mount, made);
    } catch (error) {
      throw faultFrom(`Failed to start device "${device}"`, error);
    }
  }

  /** Removes what the stage has its own copy of. A device node stays, because it is the record of its device. */
  async staged({ source, made }: MountSpec): Promise<void> {
    if (made !== undefined && made.kind !== 'node' && made.kind !== 'part') await unstage(source);
  }

  /** After the mount has gone. */
  async remove({ source, made }: MountSpec): Promise<void> {
    if (made?.kind === 'node') await rm(source, { force: true });
  }

  /**
   * The mounts of a running container, with the device nodes that it really has. A restarted daemon does not know which were hotplugged or
   * removed.
   */
  async withPresent(key: string, mounts: readonly MountSpec[]): Promise<MountSpec[]> {
    return [...mounts.filter(({ made }) => made?.kind !== 'node'), ...withShadows(await madeNodes(join(this.devicesDir, key)))];
  }

  /** Removes the mounts that a daemon has left when it died during a start or a hotplug. They would keep their volumes busy. */
  async removeStaged(key: string): Promise<void> {
    const directory = join(this.devicesDir, key);
    for (const name of await namesIn(directory)) if (STAGED_NAMES.test(name)) await unstage(join(directory, name));
  }

  /** Call when the container has stopped. Safe to repeat. */
  async removeAll(key: string): Promise<void> {
    const directory = join(this.devicesDir, key);
    if (!(await isPresent(directory))) return;
    const names = await namesIn(directory);
    if (names.length > 0) await unmountBelow(directory);
    // Never remove recursively: a directory that is still mounted holds user data.
    for (const name of names) {
      const path = join(directory, name);
      await ((await lstat(path)).isDirectory() ? rmdir(path) : rm(path, { force: true }));
    }
    await ifPresent(rmdir(directory));
  }
}

/** The device nodes that a container has. @param directory The instance's directory in which they are created. */
export async function madeNodes(directory: string): Promise<MountSpec[]> {
  const nodes = (await namesIn(directory)).map(async (name) => {
    const node = await nodeAt(join(directory, name));
    return node === undefined ? undefined : nodeMountOf(directory, name, node);
  });
  return (await Promise.all(nodes)).filter((node) => node !== undefined);
}

async function mountOnHost(mount: MountSpec, made: BlockFileSystem | CephfsDirectory): Promise<void> {
  await mkdir(mount.source, { recursive: true });
  if (made.kind === 'cephfs') return mountCephfs(made, mount.source);
  const isReadonly = mount.readonly || parseMountOptions(mount.options).flags.has('ro');
  const options = [...fileSystemOptions('block', mount.options), isReadonly ? 'ro' : 'rw'];
  const result = await run(['mount', '-o', options.join(','), '--', made.blockDevice, mount.source]);
  if (result.exitCode !== 0) throw invalid(result.stderr.trim());
}

async function createMissing({ directory, path, missing }: Subdirectory): Promise<void> {
  if (missing === undefined || (await ifPresent(stat(join(directory, path)))) !== undefined) return;
  await (await openCreating(directory, path, missing)).close();
}

async function makeNode(path: string, { type, major, minor, mode, uid, gid }: DeviceNode): Promise<void> {
  await rm(path, { force: true });
  await runOk(['mknod', '--mode=000', path, type, String(major), String(minor)]);
  await chown(path, uid, gid);
  await chmod(path, mode);
}

async function nodeAt(path: string): Promise<DeviceNode | undefined> {
  const found = await lstat(path);
  if (!found.isCharacterDevice() && !found.isBlockDevice()) return undefined;
  const { uid, gid, mode, rdev } = found;
  return { type: found.isBlockDevice() ? 'b' : 'c', ...deviceNumber(rdev), mode: mode & 0o7777, uid, gid };
}

async function unstage(path: string): Promise<void> {
  await unmountBelow(path);
  const found = await ifPresent(lstat(path));
  if (found === undefined) return;
  await (found.isDirectory() ? rmdir(path) : rm(path));
}

const namesIn = async (directory: string): Promise<string[]> => (await ifPresent(readdir(directory))) ?? [];
