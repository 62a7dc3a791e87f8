import { isTrue } from '@incus/api/values/go-text.js';
import { ConfinedTree } from '../../image/archive/confined-tree.js';
import type { ContainerSpec } from '../spec/instance-spec.js';
import { isBelow, type MountSpec } from '../spec/mount.js';
import { hasRawKey, rawRootOptions } from './lxc-config.js';
import { sharesUsers } from './shared-network.js';

/** LXC mounts file systems of its own there. */
const KERNEL_DIRECTORIES = ['/dev', '/proc', '/sys'];

/**
 * Whether something writes to the root while LXC sets the container up. Then `oci.readonly` takes effect only in our init, and the
 * kernel cannot lock it.
 */
const needsWritableSetup = (spec: ContainerSpec): boolean =>
  isTrue(spec.config['nvidia.runtime']) || hasRawKey(spec, /^lxc\.(mount\.(entry|fstab)|hook\.(pre-mount|mount|autodev|start))$/);

/** Hooks and mount entries may rely on the root's own path, which LXC gives them unless the root is staged. */
const RAW_ROOT_USERS = /^lxc\.(rootfs\.options|mount\.(entry|fstab)|hook\..*)$/;

/** The root disk as a mount to stage. @returns Undefined if LXC mounts the root by itself, because `raw.lxc` depends on that. */
export function rootMountOf(spec: ContainerSpec): MountSpec | undefined {
  const readonly = spec.rootReadonly || (spec.init.application?.readonlyRoot === true && !needsWritableSetup(spec));
  const options = spec.rootOptions ?? [];
  const isPlain = !readonly && options.length === 0;
  const isLeftToLxc = hasRawKey(spec, /^lxc\.rootfs\.path$/) || (isPlain && hasRawKey(spec, RAW_ROOT_USERS));
  // LXC 6.0 maps the owners of a root file system only for a new user namespace.
  if (isLeftToLxc && !sharesUsers(spec)) return undefined;
  return {
    device: 'root',
    source: spec.rootfsPath,
    target: '/',
    readonly,
    recursive: true,
    isFile: false,
    idmapped: true,
    options: [...rawRootOptions(spec), ...options],
  };
}

/**
 * LXC and our init cannot create them on a read-only root. As in Docker, that includes a missing working directory.
 * @param mounts With resolved targets.
 */
export async function makeMountPoints({ rootfsPath, init }: ContainerSpec, mounts: readonly MountSpec[]): Promise<void> {
  const kernel = KERNEL_DIRECTORIES.map((target) => ({ target, isFile: false }));
  const points = [...kernel, ...mounts.filter(({ shadowed }) => shadowed !== true)];
  const cwd = init.application?.readonlyRoot === true ? [{ target: init.application.cwd, isFile: false }] : [];
  await ConfinedTree.use(rootfsPath, async (tree) => {
    for (const { target, isFile } of [...points, ...cwd]) {
      if (points.some((other) => isBelow({ target }, other))) continue;
      if (!isFile) await tree.makeDirectory(target);
      else if ((await tree.stat(target)) === undefined) await tree.writeFile(target, '', { uid: 0, gid: 0, mode: 0o644 });
    }
  });
}
