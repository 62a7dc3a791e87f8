import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { expand } from '@incus/db/repositories/instances/instances.repository.js';
import type { DescribedBackup } from '@incus/drivers/image/backup/backup-unpack.js';

/** Keys that could give it a network, keep it from being deleted, or make the daemon do more with it than one start. */
const LEFT_OUT =
  /^(raw\.(lxc|qemu)|security\.protection\.delete|boot\.|snapshots\.|backups\.|replication\.|volatile\.[^.]+\.(hwaddr|name|bus)$)/;

/** What it needs to boot, and shares with nothing else. */
const isOwn = ({ type, path, source = '' }: DevicesMap[string]): boolean =>
  type === 'tpm' || (type === 'disk' && ((path === '/' && source === '') || /^(agent|cloud-init):|^tmpfs(-overlay)?:$/.test(source)));

/** The instance of a backup, cut off from networks, volumes and the host's devices. It has no profiles, which could bring them back. */
export function asTrial(
  backup: DescribedBackup,
  profiles: readonly { readonly config: ConfigMap; readonly devices: DevicesMap }[],
): DescribedBackup {
  const { container } = backup.config;
  const kept = Object.entries(expand(container, profiles).config).filter(([key]) => !LEFT_OUT.test(key));
  const devices = Object.fromEntries(Object.entries(container.expandedDevices).filter(([, device]) => isOwn(device)));
  const trial = {
    ...{ ...container, profiles: [], devices, expandedDevices: devices, ephemeral: false },
    description: `Trial restore of ${backup.name}`,
    config: { ...Object.fromEntries(kept), 'boot.autostart': 'false' },
  };
  return { ...backup, config: { ...backup.config, container: trial } };
}
