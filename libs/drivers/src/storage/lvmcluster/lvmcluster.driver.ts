import { type Outcome, probePrograms, type Probes, failure, ok, warning } from '../../host/checks/host-check.js';
import { run } from '../../host/programs/process.js';
import type { DriverOptions, StorageDriverDefinition } from '../driver.js';
import { lvmVersion } from '../lvm/lvm.driver.js';
import { probeDriver } from '../programs/driver-probe.js';
import { TreeDriver } from '../tree-driver/tree.driver.js';
import { TreeCopier } from '../trees/tree-copy.js';
import { LvmClusterBackEnd } from './lvmcluster-back-end.js';
import { LVMCLUSTER_POOL_KEYS, LVMCLUSTER_VOLUME_KEYS } from './lvmcluster-keys.js';
import { onExisting } from '../config/pool-sources.js';
import { ifInstalled } from '../../host/files/if-present.js';

const TOOLS = ['lvm', 'lvmlockctl', 'sanlock'];

/** Pools on a volume group that all members share through lvmlockd, with the same logical volumes as stock Incus. */
export const LVMCLUSTER: StorageDriverDefinition = {
  name: 'lvmcluster',
  remote: true,
  guide: {
    label: 'Shared LVM',
    summary: 'On a SAN disk that all members see. Each member needs lvmlockd and sanlock.',
    rank: 80,
    sources: [onExisting('A shared disk or volume group', 'Such as /dev/disk/by-id/wwn-0x6001405. A disk is formatted.')],
    deletion: 'The empty volume group stays on the shared disk.',
  },
  poolKeys: LVMCLUSTER_POOL_KEYS,
  volumeKeys: LVMCLUSTER_VOLUME_KEYS,
  capabilities: () => ({ shared: true, exclusive: true, lendsDisks: true, copiesSnapshots: true, cachesImages: false, listsImages: false }),
  requires: { tools: TOOLS, module: 'dm-mod' },
  probes: (use): Probes => ({
    ...(use.isUsed || use.isAvailable ? { lvmcluster: () => probeDriver(use, TOOLS, ['dm_mod', 'BLK_DEV_DM', 'shared LVM pools']) } : {}),
    ...(use.isUsed && use.isAvailable ? { sanlock: probeWatchdog } : {}),
  }),
  load: async (options) => {
    const version = (await probePrograms(TOOLS, 'Shared LVM pools')).status === 'ok' ? await lvmVersion(options.onProblem) : undefined;
    return version === undefined ? undefined : lvmClusterDriver(version, options);
  },
};

export const lvmClusterDriver = (version: string, options: DriverOptions): TreeDriver =>
  new TreeDriver(LVMCLUSTER, new LvmClusterBackEnd(version, new TreeCopier(options.copier), options.onProblem), options);

/** Debian starts sanlock without a watchdog. @returns Undefined if sanlock does not answer. */
export async function sanlockHasWatchdog(): Promise<boolean | undefined> {
  const status = await ifInstalled(run(['sanlock', 'client', 'status', '-D'], { timeoutMs: 10_000 }));
  const watchdog = /use_watchdog=(\d)/.exec(status?.stdout ?? '')?.[1];
  return watchdog === undefined ? undefined : watchdog !== '0';
}

async function probeWatchdog(): Promise<Outcome> {
  const watchdog = await sanlockHasWatchdog();
  if (watchdog === undefined) return failure('sanlock does not answer', 'Run "systemctl enable --now wdmd sanlock lvmlockd lvmlocks"');
  if (watchdog) return ok('uses a watchdog');
  return warning(
    'sanlock runs without a watchdog, so this server can still write to a volume after its lock has expired, and healing leaves its instances',
    'Remove "-w 0" from /etc/default/sanlock, enable wdmd, and reboot',
  );
}
