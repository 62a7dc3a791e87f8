import { join } from 'node:path';
import { invalid } from '@incus/base/fault.js';
import { isFalse, isTrue, isTrueOrEmpty } from '@incus/api/values/go-text.js';
import { architectureOf } from '@incus/api/values/architecture.js';
import type { DevicesMap } from '@incus/api/values/config-map.js';
import type { IdRange } from '@incus/drivers/instance/spec/id-range.js';
import type { ContainerSpec, InstanceSpec, VmSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import type { MountSpec, ShareSpec } from '@incus/drivers/instance/spec/mount.js';
import type { NicSpec } from '@incus/drivers/instance/spec/nic.js';
import type { InstanceRef } from '@incus/drivers/instance/driver.js';
import type { ProxySpec } from '@incus/drivers/instance/spec/proxy.js';
import type { InstanceRecord } from '@incus/db/repositories/instances.repository.js';
import { DEFAULT_PROJECT } from '../../access/caller.js';

/** Name on disk, in LXC and in file names: the project is told only where it is not the default one. */
export const instanceKey = (project: string, name: string): string => (project === DEFAULT_PROJECT ? name : `${project}_${name}`);

/** How drivers know an instance of which nothing else matters. */
export const driverRef = ({ id, project, name }: Pick<InstanceRecord, 'id' | 'project' | 'name'>): InstanceRef => ({
  id,
  key: instanceKey(project, name),
});

/** Name in the DNS of a managed network. */
export const dnsName = (project: string, name: string): string => (project === DEFAULT_PROJECT ? name : `${name}.${project}`);

export const isPrivileged = (config: Readonly<Record<string, string>>): boolean => isTrue(config['security.privileged']);

/** Whether the instance may talk to its host: unless somebody says no. */
export const hasGuestApi = (config: Readonly<Record<string, string>>): boolean =>
  (config['security.guestapi'] ?? '') === '' || isTrue(config['security.guestapi']);

export type DeviceEntry = readonly [name: string, device: Readonly<Record<string, string>>];

export const devicesOfType = (devices: DevicesMap, type: string): DeviceEntry[] =>
  Object.entries(devices).filter(([, device]) => device['type'] === type);

/** Network interfaces. Those of InfiniBand are like others that are an interface of the host, or a virtual function of one. */
export const interfaces = (devices: DevicesMap): DeviceEntry[] =>
  Object.entries(devices).filter(([, device]) => device['type'] === 'nic' || device['type'] === 'infiniband');

/** The disk that holds `/`. @throws Fault `invalid` when there is none or more than one. */
export function rootDisk(devices: DevicesMap): DeviceEntry {
  const roots = devicesOfType(devices, 'disk').filter(([, device]) => device['path'] === '/' && (device['source'] ?? '') === '');
  if (roots.length > 1) throw invalid('More than one instance root device found');
  const root = roots[0];
  if (root === undefined) throw invalid('No root device could be found');
  return root;
}

export const rootPool = (devices: DevicesMap): string => rootDisk(devices)[1]['pool'] ?? '';

/** Extra disks, in the order of their paths: what lies deeper is mounted later. */
export const extraDisks = (devices: DevicesMap): DeviceEntry[] =>
  devicesOfType(devices, 'disk')
    .filter(([, device]) => !(device['path'] === '/' && (device['source'] ?? '') === ''))
    .sort(([, a], [, b]) => ((a['path'] ?? '') < (b['path'] ?? '') ? -1 : 1));

/** The extra disks that the instance gets. */
export const attachedDisks = (devices: DevicesMap): DeviceEntry[] => extraDisks(devices).filter(([, disk]) => !isFalse(disk['attached']));

/**
 * Interface names inside the instance: those given, then those remembered, then the first free ethN (ibN for InfiniBand), in the
 * order of device names.
 */
export function nicNames(devices: DevicesMap, config: Readonly<Record<string, string>>): Map<string, string> {
  const nics = interfaces(devices);
  const names = new Map<string, string>();
  for (const [device, nic] of nics) {
    const name = nic['name'] ?? config[`volatile.${device}.name`] ?? '';
    if (name !== '') names.set(device, name);
  }
  const taken = new Set(names.values());
  for (const [device, { type }] of nics) {
    if (names.has(device)) continue;
    const kind = type === 'infiniband' ? 'ib' : 'eth';
    let index = 0;
    while (taken.has(`${kind}${index}`)) index++;
    names.set(device, `${kind}${index}`);
    taken.add(`${kind}${index}`);
  }
  return names;
}

/** Volatile keys that every new instance, or one whose devices changed, must have: a MAC address for each interface. */
export function missingVolatile(
  devices: DevicesMap,
  config: Readonly<Record<string, string>>,
  randomMac: () => string,
): Record<string, string> {
  const missing: Record<string, string> = {};
  for (const [name, device] of interfaces(devices)) {
    const keepsAddress = device['type'] === 'infiniband' || device['nictype'] === 'physical' || device['nictype'] === 'ipvlan';
    if (!keepsAddress && (device['hwaddr'] ?? '') === '' && config[`volatile.${name}.hwaddr`] === undefined)
      missing[`volatile.${name}.hwaddr`] = randomMac();
    if ((device['name'] ?? '') === '' && config[`volatile.${name}.name`] === undefined) {
      const chosen = nicNames(devices, config).get(name);
      if (chosen !== undefined) missing[`volatile.${name}.name`] = chosen;
    }
  }
  return missing;
}

export interface SpecParts extends Partial<Pick<ContainerSpec, 'limited' | 'datasets'> & Pick<VmSpec, 'disks' | 'usbs' | 'pcis'>> {
  readonly volumePath: string;
  readonly idmap: readonly IdRange[];
  readonly mounts?: readonly MountSpec[];
  readonly shares?: readonly ShareSpec[];
  readonly nics: readonly NicSpec[];
  readonly leaseEpoch?: string | undefined;
  readonly proxies: readonly ProxySpec[];
}

/** What the driver gets. Pure: everything it needs to know has been looked up before. */
export function buildSpec(instance: InstanceRecord, parts: SpecParts): InstanceSpec {
  const { id, project, name, type, expandedConfig: config, expandedDevices: devices } = instance;
  const { volumePath, idmap, nics, leaseEpoch, proxies } = parts;
  const common = {
    ...{ id, uuid: config['volatile.uuid'] ?? '', project, name, key: instanceKey(project, name) },
    ...{ architecture: architectureOf(instance.architecture), volumePath, config, nics, leaseEpoch, proxies },
  };
  if (type === 'virtual-machine') {
    const { disks = [], shares = [], usbs = [], pcis = [] } = parts;
    return { ...common, type, disks, mounts: shares, usbs, pcis, tpms: devicesOfType(devices, 'tpm').map(([device]) => device) };
  }
  const { mounts = [], limited = [], datasets = [] } = parts;
  const variables = Object.entries(config).filter(([key]) => key.startsWith('environment.'));
  return {
    ...{ ...common, type, idmap, mounts, limited, datasets },
    init: { environment: Object.fromEntries(variables.map(([key, value]) => [key.slice('environment.'.length), value])) },
    privileged: isPrivileged(config),
    rootfsPath: join(volumePath, 'rootfs'),
    rootReadonly: isTrue(rootDisk(devices)[1]['readonly']),
  };
}

/** `volatile.idmap.*` and `volatile.last_state.idmap`: Incus' JSON form of a map, users first, then groups. */
export function idmapJson(ranges: readonly IdRange[]): string {
  const entries = (kind: 'uid' | 'gid') =>
    ranges
      .filter((range) => range.kind === kind || range.kind === 'both')
      .map((range) => ({
        Isuid: kind === 'uid',
        Isgid: kind === 'gid',
        Hostid: range.hostId,
        Nsid: range.containerId,
        Maprange: range.count,
      }));
  return JSON.stringify([...entries('uid'), ...entries('gid')]);
}

/** Reads what {@link idmapJson} wrote: a range each for users and groups. */
export function idmapOf(json: string): IdRange[] {
  const entries = JSON.parse(json) as { Isuid: boolean; Hostid: number; Nsid: number; Maprange: number }[];
  return entries.map(({ Isuid, Hostid, Nsid, Maprange }) => ({
    kind: Isuid ? 'uid' : 'gid',
    containerId: Nsid,
    hostId: Hostid,
    count: Maprange,
  }));
}

/** Whether an instance needs the source of this disk to start. `optional` is the older option. */
export const isDiskRequired = (device: DeviceEntry[1]): boolean => isTrueOrEmpty(device['required']) && !isTrue(device['optional']);
