import { resolve } from 'node:path';
import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { expand } from '@incus/db/repositories/instances/instances.repository.js';
import { getProfile, profileExists } from '@incus/db/repositories/projects/profiles.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { View } from '@incus/db/store/store.js';
import type { DescribedBackup } from '@incus/drivers/image/backup/backup-unpack.js';
import { isRootDisk } from '@incus/api/devices/devices.js';
import { isTrue, listItems } from '@incus/api/values/go-text.js';
import { copyRuleOfKey, copyRuleOfOption } from '@incus/api/server/copy-rules.js';
import { SERVICE_KEY } from '@incus/api/server/stack.js';
import { networkOwnerOf } from '@incus/api/instances/oci-network.js';
import { mountsPart } from '../core/host-data.js';

/** These have sockets, which a read-only mount does not close. */
const LIVE_PATH = /^\/((run|var|dev|proc|sys|tmp)(\/|$)|$)/;

/** A disk that it needs to boot, and through which it changes nothing outside. A service also keeps its directories of settings. */
function isHarmlessDisk(disk: ConfigMap, isService: boolean): boolean {
  const { source = '', readonly, pool } = disk;
  if (isRootDisk(disk) || /^(agent|cloud-init):|^tmpfs(-overlay)?:$/.test(source)) return true;
  return isService && !pool && source.startsWith('/') && isTrue(readonly) && !LIVE_PATH.test(resolve(source));
}

/** For the configuration of a volume. */
export const withoutSchedules = (config: ConfigMap): ConfigMap =>
  Object.fromEntries(Object.entries(config).filter(([key]) => !/^(snapshots|backups)\./.test(key)));

/** Those of them that exist. */
export function profilesOf(
  view: View,
  project: string,
  names: readonly string[],
): { readonly config: ConfigMap; readonly devices: DevicesMap }[] {
  const home = effectiveProject(view, project, 'profiles');
  return names.filter((name) => profileExists(view, home, name)).map((name) => getProfile(view, home, name));
}

export interface TrialPlace {
  /** That of the original. */
  readonly project: string;
  /** The drill's own, if it has one. */
  readonly network: string | undefined;
  /** The names of the copies, by those of their originals. */
  readonly names: ReadonlyMap<string, string>;
}

/** The instance of a backup with only what `copy-rules.ts` allows a drill. It has no profiles, which could bring the rest back. */
export function asTrial(view: View, place: TrialPlace, backup: DescribedBackup, { volumes = [] }: RepositoryBackup): DescribedBackup {
  const { container } = backup.config;
  const original = expand(container, profilesOf(view, place.project, container.profiles)).config;
  const isAllowed = (device: ConfigMap): boolean =>
    copyRuleOfOption(`${device['type']}/type`) === 'content' &&
    (device['type'] !== 'disk' || isHarmlessDisk(device, SERVICE_KEY in original) || volumes.some((part) => mountsPart(device, part)));
  const owner = place.names.get(networkOwnerOf(original) ?? '');
  const devices = {
    ...Object.fromEntries(Object.entries(container.expandedDevices).filter(([, device]) => isAllowed(device))),
    ...(place.network === undefined || owner !== undefined ? {} : { eth0: nicOf(backup, place.network) }),
  };
  const config = {
    ...Object.fromEntries(Object.entries(original).filter(([key]) => copyRuleOfKey(key) === 'content')),
    ...(owner === undefined ? {} : { 'oci.network': `instance:${owner}` }),
    // Only this member knows that it has to be deleted.
    'boot.autostart': 'false',
    'cluster.evacuate': 'stop',
  };
  const description = `Trial restore of ${backup.name}`;
  const trial = { ...container, profiles: [], config, devices, expandedDevices: devices, ephemeral: false, description };
  return { ...backup, config: { ...backup.config, container: trial } };
}

/** It has the names that the original had on any of its networks. */
function nicOf({ name, config }: DescribedBackup, network: string): ConfigMap {
  const aliases = Object.values(config.container.expandedDevices).flatMap((device) => listItems(device['dns.aliases']));
  return { type: 'nic', network, name: 'eth0', 'dns.aliases': [...new Set([name, ...aliases])].join(',') };
}
