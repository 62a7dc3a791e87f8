/** What an instance that is kept ready was made from, and whether one can be kept without harm to others. */
import { ROUTES_KEY } from '@incus/api/ingress/route-config.js';
import { hostSideOf } from '@incus/api/devices/proxy-device.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { DiskVolumes, volumeDisks } from '@incus/db/repositories/admission/disk-volumes.js';
import { isExclusive } from '@incus/db/repositories/admission/volume-claims.js';
import { findNodeById } from '@incus/db/repositories/cluster/nodes.repository.js';
import { expand } from '@incus/db/repositories/instances/instances.repository.js';
import { findNetwork } from '@incus/db/repositories/networks/networks.repository.js';
import { effectiveProjectOf, getProject } from '@incus/db/repositories/projects/projects.repository.js';
import { readServerConfig } from '@incus/db/repositories/server/server-config.repository.js';
import { findStoragePool } from '@incus/db/repositories/storage/storage-pools.repository.js';
import type { View } from '@incus/db/store/store.js';
import type { ThisMember } from '../../core/member/this-member.js';
import { devicesOfType } from '../core/device-selectors.js';
import { requestedProfiles } from '../core/requested-profiles.js';
import type { SourceImage } from '../images/image-source.port.js';

/** If two are equal, a creation now gives the same guest as one then. */
export interface ReadyOrigin {
  readonly image: Pick<SourceImage, 'fingerprint' | 'properties'>;
  readonly profiles: readonly string[];
  readonly config: ConfigMap;
  readonly devices: DevicesMap;
  /** The server, the member, the project, and each network, pool and volume that the devices name. */
  readonly surroundings: readonly unknown[];
  /** Why no such instance is kept ready. */
  readonly obstacle: string | undefined;
}

/** No guest depends on these. Every other key counts, also a future one. */
const UNSEEN_KEY = /^(user|volatile|limits)\.|^run\.ready$/;

const seenOf = (object: { readonly id?: number; readonly config: ConfigMap } | undefined): unknown =>
  object && [object.id, Object.fromEntries(Object.entries(object.config).filter(([key]) => !UNSEEN_KEY.test(key)))];

/** @throws Fault `not-found` for a missing project or profile */
export function originOf(
  view: View,
  member: Pick<ThisMember, 'id' | 'name'>,
  projectName: string,
  { fingerprint, properties, type }: SourceImage,
  profiles: readonly string[],
): ReadyOrigin {
  const project = getProject(view, projectName);
  const { config, devices } = expand(
    { config: {}, devices: {} },
    requestedProfiles(view, effectiveProjectOf(project, 'profiles'), profiles),
  );
  const networks = devicesOfType(devices, 'nic').map(([, { network, parent }]) =>
    findNetwork(view, member.name, effectiveProjectOf(project, 'networks'), network || parent || ''),
  );
  const pools = devicesOfType(devices, 'disk').map(([, { pool = '' }]) => findStoragePool(view, member.id, pool));
  const owner = { project: projectName, nodeId: member.id };
  const volumes = new Map(volumeDisks(devices).map(([name, disk]) => [name, new DiskVolumes(view).of(owner, disk)]));
  const objects = [{ config: readServerConfig(view) }, findNodeById(view, member.id), project, ...networks, ...pools, ...volumes.values()];
  const isSole = ([name, device]: [string, ConfigMap]): boolean => {
    const volume = volumes.get(name);
    return volume === undefined ? servesOnlyOne(device, type) : isExclusive(volume);
  };
  const device = Object.entries(devices).find(isSole)?.[0];
  const key = ['placement.label', ROUTES_KEY].find((name) => config[name]);
  const taken = device === undefined ? key : `the device ${quote(device)}`;
  return {
    image: { fingerprint, properties },
    profiles: [...profiles],
    config,
    devices,
    surroundings: objects.map(seenOf),
    obstacle: taken && `Its profiles have ${taken}, with which an unused instance would be in the way of others`,
  };
}

/** Whether a second instance with the same device could not start, or would lose traffic to the first. */
function servesOnlyOne(device: ConfigMap, type: SourceImage['type']): boolean {
  switch (device['type']) {
    case 'nic': {
      const isFixed = ['ipv4.address', 'ipv6.address', 'hwaddr', 'host_name'].some((key) => device[key] && device[key] !== 'none');
      return isFixed || ['physical', 'sriov'].includes(device['nictype'] ?? '');
    }
    case 'proxy':
      return hostSideOf(device) !== undefined;
    case 'gpu':
      return type === 'virtual-machine' || (device['gputype'] || 'physical') !== 'physical';
    case 'usb':
      return type === 'virtual-machine';
    default:
      return ['pci', 'infiniband'].includes(device['type'] ?? '');
  }
}
