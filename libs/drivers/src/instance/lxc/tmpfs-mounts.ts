import { basename, dirname, join } from 'node:path';
import { fileSystemOptions } from '@incus/api/devices/mount-options.js';
import { ifPresent } from '../../host/files/if-present.js';
import { unmountBelow } from '../../host/disks/mount.js';
import { runOk } from '../../host/programs/process.js';
import { idMapText } from '../spec/id-range.js';
import type { Ownership, Tmpfs } from '../spec/made-source.js';
import type { MountSpec } from '../spec/mount.js';
import { chmod, chown, mkdir, rmdir, stat } from '../../host/lanes/files.js';
import { coveredDirectory } from './mount-target.js';
import { overridden } from './volume-directories.js';

/** The lower layer is untrusted: its attributes must not lead to other files. */
const OVERLAY_OPTIONS = 'nodev,redirect_dir=nofollow,metacopy=off,index=off';

/** Mounts a tmpfs or an overlay at `source`. The host owns the file system, so the container cannot change its size. */
export async function mountTmpfs(sidecarPath: string, mount: MountSpec, tmpfs: Tmpfs): Promise<void> {
  const { source } = mount;
  const { over, bytes, defaults, chosen } = tmpfs;
  const own = fileSystemOptions('tmpfs', mount.options);
  const covered = over === undefined ? undefined : await coveredDirectory(over.rootfsPath, mount);
  if (over === undefined || covered === undefined) return mountEmpty(source, bytes, { ...defaults, ...chosen }, own);
  // The options of an overlay have relative paths, in which no comma or colon occurs.
  const [cwd, lowerName, upperName] = [dirname(source), `lower.${basename(source)}`, `upper.${basename(source)}`];
  const [lower, upper] = [join(cwd, lowerName), join(cwd, upperName)];
  try {
    await mkdir(lower, { recursive: true });
    await runOk([sidecarPath, 'stage', over.rootfsPath, covered, lower]);
    if (over.idmap.length > 0) await runOk([sidecarPath, 'idmap', lower, idMapText(over.idmap, 'uid'), idMapText(over.idmap, 'gid')]);
    await mountEmpty(upper, bytes, { uid: 0, gid: 0, mode: 0o700 }, own);
    for (const name of ['files', 'work']) await mkdir(join(upper, name));
    const { uid, gid, mode } = overridden(await stat(lower), chosen);
    await chown(join(upper, 'files'), uid, gid);
    await chmod(join(upper, 'files'), mode & 0o7777);
    await mkdir(source, { recursive: true });
    const layers = `lowerdir=${lowerName},upperdir=${upperName}/files,workdir=${upperName}/work`;
    await runOk(['mount', '-t', 'overlay', '-o', `${OVERLAY_OPTIONS},${layers}`, '--', 'overlay', source], { cwd });
  } finally {
    // The overlay keeps its own references to both layers.
    for (const layer of [lower, upper]) {
      await unmountBelow(layer);
      await ifPresent(rmdir(layer));
    }
  }
}

async function mountEmpty(path: string, bytes: number | undefined, { uid, gid, mode }: Ownership, own: readonly string[]): Promise<void> {
  await mkdir(path, { recursive: true });
  const options = ['nodev', `uid=${uid}`, `gid=${gid}`, `mode=${mode.toString(8)}`, ...(bytes === undefined ? [] : [`size=${bytes}`])];
  await runOk(['mount', '-t', 'tmpfs', '-o', [...options, ...own].join(','), '--', 'tmpfs', path]);
}
