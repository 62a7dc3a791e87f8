import { probePrograms } from '../../host/checks/host-check.js';
import { probeModules } from '../../host/checks/module-check.js';
import type { DriverOptions, StorageDriverDefinition } from '../driver.js';
import { probeDriver } from '../programs/driver-probe.js';
import { type OnProblem, runIfInstalled } from '../programs/programs.js';
import { TreeDriver } from '../tree-driver/tree.driver.js';
import { TreeCopier } from '../trees/tree-copy.js';
import { isThin } from './logical-volumes.js';
import { LvmBackEnd } from './lvm-back-end.js';
import { LVM_POOL_KEYS, LVM_VOLUME_KEYS } from './lvm-keys.js';
import { IN_LOOP_FILE, ON_DISK, onExisting } from '../config/pool-sources.js';

/** Pools on LVM, with the same logical volumes as stock Incus. */
export const LVM: StorageDriverDefinition = {
  name: 'lvm',
  remote: false,
  guide: {
    label: 'LVM',
    summary: 'A logical volume for each volume, with thin snapshots.',
    rank: 40,
    sources: [
      ON_DISK,
      IN_LOOP_FILE,
      onExisting('An existing volume group, or a partition', 'The name of the group. A partition is formatted.'),
    ],
    deletion:
      'Its thin pool, volume group and loop file are deleted, unless other volumes are in them. A group that was reused by force stays.',
  },
  poolKeys: LVM_POOL_KEYS,
  volumeKeys: LVM_VOLUME_KEYS,
  // Without a thin pool, an unpacked image would reserve a whole volume and share none of it.
  capabilities: (config) => ({ shared: false, copiesSnapshots: !isThin({ config }), cachesImages: isThin({ config }), listsImages: true }),
  requires: { tools: ['lvm'], module: 'dm-mod' },
  probes: (use) => ({
    lvm: () => probeDriver(use, ['lvm'], ['dm_mod', 'BLK_DEV_DM', 'LVM pools']),
    'lvm-thin': async () => {
      const tools = await probePrograms(['thin_check'], 'Thin LVM pools');
      return tools.status === 'ok' ? probeModules([['dm_thin_pool', 'DM_THIN_PROVISIONING', 'thin LVM pools']]) : tools;
    },
  }),
  load: async (options) => {
    const version = await lvmVersion(options.onProblem);
    return version === undefined ? undefined : lvmDriver(version, options);
  },
};

/** @returns undefined when the host lacks the tools or the kernel module */
export async function lvmVersion(onProblem: OnProblem): Promise<string | undefined> {
  const answer = await runIfInstalled(['lvm', 'version'], onProblem);
  const versions = [...(answer?.stdout ?? '').matchAll(/ version:\s+(.+)$/gm)].map(([, version]) => version);
  // The third version is that of the kernel's device mapper.
  return versions.length < 3 ? undefined : versions.join(' / ');
}

/** @param version The versions of the tools, the library and the kernel driver. */
export const lvmDriver = (version: string, options: DriverOptions): TreeDriver =>
  new TreeDriver(LVM, new LvmBackEnd(version, new TreeCopier(options.copier)), options);
