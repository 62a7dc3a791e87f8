import { join } from 'node:path';
import type { IdRange } from '../spec/id-range.js';
import type { ContainerSpec } from '../spec/instance-spec.js';
import type { MountSpec } from '../spec/mount.js';
import { applicationFilesOf } from './application-files.js';
import { prepareApplication } from './application-start.js';
import { CREDENTIALS_DIRECTORY, CredentialFiles } from './credential-files.js';
import { withGivenFiles } from './given-files.js';
import { withHostPath } from './host-paths.js';
import { hasRawKey, parseRawLxc } from './lxc-config.js';
import type { LxcPaths } from './lxc-start.js';
import { type CheckedMount, optionsOf, withStagedMounts } from './mount-stage.js';
import { mountsAtStart } from './mount-target.js';
import { makeMountPoints, rootMountOf } from './root-mount.js';

/** People mount the source of a disk in this hook, for example from NFS or LUKS. An included file may have one. */
const MAY_MOUNT_SOURCES = /^lxc\.(hook\.pre-start|include)$/;

/**
 * Calls `start` with the spec that LXC gets. It has the root, the devices and the daemon's own files as staged mounts, parents first.
 * @throws Fault naming the device
 */
export async function withStartMounts<T>(paths: LxcPaths, given: ContainerSpec, start: (spec: ContainerSpec) => Promise<T>): Promise<T> {
  const devices = join(paths.devicesDir, given.key);
  const disks: CheckedMount[] = [];
  for (const mount of given.mounts) disks.push(await withHostPath(paths, given, withDefaultPropagation(given, mount)));
  const credentials = await new CredentialFiles(devices).create(given);
  return withGivenFiles(devices, given, async (files) => {
    const spec = await withOwnFiles(paths, { ...given, mounts: [credentials, ...disks, ...files] });
    const root = rootMountOf(given);
    const receiver = { key: given.key, idmap: idmapAtStart(given), stagesAgain: hasRawKey(given, MAY_MOUNT_SOURCES) };
    return withStagedMounts(paths, receiver, [...spec.mounts, ...(root === undefined ? [] : [root])], async (staged, stageCommand) => {
      const mounts = await mountsAtStart(given.rootfsPath, staged.slice(0, spec.mounts.length));
      if (given.rootReadonly || root?.readonly === true) await makeMountPoints(given, mounts);
      return start({ ...spec, mounts, ...stagedRoot(staged[spec.mounts.length]), ...(receiver.stagesAgain ? { stageCommand } : {}) });
    });
  });
}

/** A later mount would have none of the disk's restrictions. The binds of Compose have always followed the host. */
function withDefaultPropagation({ showsLaterMounts }: ContainerSpec, mount: MountSpec): MountSpec {
  const isRestricted = [...optionsOf(mount).flags].some((flag) => flag !== 'nodiratime');
  const follows = showsLaterMounts === true || (mount.shiftsIfPossible === true && mount.recursive);
  return follows && !isRestricted ? { ...mount, options: ['slave', ...mount.options] } : mount;
}

const stagedRoot = (root: MountSpec | undefined): Partial<ContainerSpec> =>
  root === undefined ? {} : { rootfsPath: root.source, rootReadonly: root.readonly, isRootStaged: true };

async function withOwnFiles(paths: LxcPaths, spec: ContainerSpec): Promise<ContainerSpec> {
  const { application } = spec.init;
  const prepared =
    application === undefined ? spec : await prepareApplication(spec, application, applicationFilesOf(paths, spec.key), paths.sidecarPath);
  return { ...prepared, init: { ...prepared.init, environment: { CREDENTIALS_DIRECTORY, ...prepared.init.environment } } };
}

/** The map that LXC gives the container. `lxc.idmap` in `raw.lxc` adds a range, and an empty value removes the earlier ones. */
export function idmapAtStart({ idmap, config }: Pick<ContainerSpec, 'idmap' | 'config'>): readonly IdRange[] {
  if (idmap.length === 0) return idmap;
  let ranges = idmap;
  for (const [key, value] of parseRawLxc(config['raw.lxc'] ?? '')) {
    if (key !== 'lxc.idmap') continue;
    const [letter, containerId, hostId, count] = value.split(/\s+/);
    const range = { containerId: Number(containerId), hostId: Number(hostId), count: Number(count) };
    ranges = value === '' ? [] : [...ranges, { kind: letter === 'u' ? 'uid' : 'gid', ...range }];
  }
  return ranges;
}
