import { join } from 'node:path';
import { quote } from '@incus/api/values/go-text.js';
import { invalid } from '@incus/base/fault.js';
import { unmountFileSystem } from '../../host/disks/mount.js';
import { runOk } from '../../host/programs/process.js';
import { hostIdOf } from '../spec/id-range.js';
import type { ContainerSpec } from '../spec/instance-spec.js';
import type { MountSpec } from '../spec/mount.js';
import { chmod, chown, mkdir, rmdir, writeFile } from '../../host/lanes/files.js';

/**
 * Calls `start` with the mounts of `oci.files`. They are on a tmpfs of the host, so secrets reach no disk.
 * After a crash, `MadeSources.removeAll` cleans up.
 *
 * @param devices The instance's directory below `devices`. @throws Fault `invalid`
 */
export async function withGivenFiles<T>(devices: string, spec: ContainerSpec, start: (mounts: MountSpec[]) => Promise<T>): Promise<T> {
  const files = spec.init.application?.files ?? [];
  if (files.length === 0) return start([]);
  const directory = join(devices, 'application.files');
  await mkdir(directory, { recursive: true, mode: 0o711 });
  await runOk(['mount', '-t', 'tmpfs', '-o', 'nosuid,nodev,mode=700', '--', 'tmpfs', directory]);
  try {
    const mounts: MountSpec[] = [];
    for (const { path, content, mode, uid, gid } of files) {
      const disk = spec.mounts.find(({ target }) => target === path);
      if (disk !== undefined) throw invalid(`oci.files and device ${quote(disk.device)} both have the path ${quote(path)}. Remove one`);
      const [owner, group] = [hostIdOf(spec.idmap, 'uid', uid), hostIdOf(spec.idmap, 'gid', gid)];
      if (owner === undefined || group === undefined)
        throw invalid(`The ID map of the container does not have the owner ${uid}:${gid} of ${quote(path)} in oci.files`);
      const source = join(directory, String(mounts.length));
      await writeFile(source, Buffer.from(content, 'base64'), { mode: 0 });
      await chown(source, owner, group);
      await chmod(source, mode);
      mounts.push({ device: path, source, target: path, readonly: true, recursive: false, isFile: true, idmapped: false, options: [] });
    }
    return await start(mounts);
  } finally {
    await unmountFileSystem(directory);
    await rmdir(directory);
  }
}
