import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { isVolumeDisk, namesVolume } from '@incus/db/repositories/admission/disk-volumes.js';
import { expand } from '@incus/db/repositories/instances/instances.repository.js';
import { getProfile, profileExists } from '@incus/db/repositories/projects/profiles.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { View } from '@incus/db/store/store.js';
import type { DescribedBackup } from '@incus/drivers/image/backup/backup-unpack.js';

/** Keys that could give it a network or a GPU, keep it from being deleted, or make the daemon do more with it than one start. */
const LEFT_OUT =
  /^(raw\.(lxc|qemu)|nvidia\.|security\.protection\.delete|boot\.|snapshots\.|backups\.|replication\.|placement\.|healthcheck\.restart|volatile\.[^.]+\.(hwaddr|name|bus)$)/;

/** What it needs to boot, and shares with nothing else. */
const isOwn = ({ type, path, source = '' }: DevicesMap[string]): boolean =>
  type === 'tpm' || (type === 'disk' && ((path === '/' && source === '') || /^(agent|cloud-init):|^tmpfs(-overlay)?:$/.test(source)));

export const withoutSchedules = (config: ConfigMap): ConfigMap =>
  Object.fromEntries(Object.entries(config).filter(([key]) => !LEFT_OUT.test(key)));

/** Those of them that exist. */
export function profilesOf(
  view: View,
  project: string,
  names: readonly string[],
): { readonly config: ConfigMap; readonly devices: DevicesMap }[] {
  const home = effectiveProject(view, project, 'profiles');
  return names.filter((name) => profileExists(view, home, name)).map((name) => getProfile(view, home, name));
}

/**
 * The instance of a backup, cut off from networks, the host's devices, and all volumes but those of its set. It has no profiles, which
 * could bring them back.
 */
export function asTrial(view: View, project: string, backup: DescribedBackup, { volumes = [] }: RepositoryBackup): DescribedBackup {
  const { container } = backup.config;
  const isOfSet = (disk: ConfigMap): boolean => isVolumeDisk(disk) && volumes.some((part) => namesVolume(disk, part));
  const devices = Object.fromEntries(Object.entries(container.expandedDevices).filter(([, device]) => isOwn(device) || isOfSet(device)));
  const kept = withoutSchedules(expand(container, profilesOf(view, project, container.profiles)).config);
  const trial = {
    ...{ ...container, profiles: [], devices, expandedDevices: devices, ephemeral: false },
    description: `Trial restore of ${backup.name}`,
    // Only this member knows that it has to be deleted.
    config: { ...kept, 'boot.autostart': 'false', 'cluster.evacuate': 'stop' },
  };
  return { ...backup, config: { ...backup.config, container: trial } };
}
