/**
 * What an ETag of each kind of object covers in 6.0; hash `etagText` of it. The same value guards reading and writing.
 *
 * An object absent here (certificate, cluster, cluster member, image alias, instance metadata, network zone record) is covered whole:
 * pass the object as it is on the wire, its maps wrapped in `sorted`.
 */

import { architectureId } from '../values/architecture.js';
import { inStartOrder } from '../devices/devices.js';
import { sorted } from '../values/etag.js';
import type { Image } from '../images/image.js';
import type { InstancePut } from '../instances/instance.js';
import type { Network } from '../networks/network.js';
import type { Profile } from '../projects/profile.js';
import type { Project } from '../projects/project.js';
import type { StoragePool } from '../storage/storage-pool.js';
import type { StorageVolume } from '../storage/storage-volume.js';

export const profileEtag = (profile: Pick<Profile, 'config' | 'description' | 'devices'>): unknown => [
  sorted(profile.config),
  profile.description,
  sorted(profile.devices),
];

export const projectEtag = (project: Pick<Project, 'config' | 'description'>): unknown => [project.description, sorted(project.config)];

export const networkEtag = (network: Pick<Network, 'name' | 'managed' | 'type' | 'description' | 'config'>): unknown => [
  network.name,
  network.managed,
  network.type,
  network.description,
  sorted(network.config),
];

export const storagePoolEtag = (pool: Pick<StoragePool, 'name' | 'driver' | 'description' | 'config'>): unknown => [
  pool.name,
  pool.driver,
  pool.description,
  sorted(pool.config),
];

export const storageVolumeEtag = (volume: Pick<StorageVolume, 'name' | 'type' | 'config' | 'description'>): unknown => [
  volume.name,
  volume.type,
  sorted(volume.config),
  ...beyondIncus(volume.description),
];

/** Unlike in Incus, it covers the expiry and the profiles. */
export const imageEtag = (image: Pick<Image, 'public' | 'auto_update' | 'properties' | 'expires_at' | 'profiles'>): unknown => [
  image.public,
  image.auto_update,
  sorted(image.properties),
  image.expires_at,
  image.profiles,
];

/** @param expiresAt RFC 3339. */
export const snapshotEtag = (expiresAt: string): unknown => [expiresAt];

/** Incus leaves some writable fields out of its ETags, so that two edits of them overwrite each other. An empty one changes no ETag. */
const beyondIncus = (field: string | undefined): unknown[] => (field ? [{ field }] : []);

/** @param profiles In the order they apply; who uses them does not count. */
export function instanceEtag(
  instance: Pick<InstancePut, 'architecture' | 'config' | 'devices' | 'ephemeral'> & { readonly description?: string },
  profiles: readonly Omit<Profile, 'used_by'>[],
): unknown {
  return [
    architectureId(instance.architecture),
    instance.ephemeral,
    profiles.map((profile) => ({
      config: sorted(profile.config),
      description: profile.description,
      devices: sorted(profile.devices),
      name: profile.name,
      used_by: null,
      project: profile.project,
    })),
    inStartOrder(instance.devices).map((device) => ({ Name: device.name, Config: sorted(device.config) })),
    ...Object.entries(sorted(instance.config)).map(([key, value]) => `${key}=${value}`),
    ...beyondIncus(instance.description),
  ];
}
