import type { InstanceSource } from '@incus/api/instances/instance.js';
import type { Network } from '@incus/api/networks/network.js';
import type { Profile } from '@incus/api/projects/profile.js';
import type { StackLayout } from '@incus/api/server/stack.js';
import type { StoragePool } from '@incus/api/storage/storage-pool.js';
import type { Image } from '@incus/api/images/image.js';
import { path, type Query } from '../calls.js';
import type { ComposeServer } from './translate/stack.js';

const DOCKER_HUB = 'docker.io';

/** As in Docker, the first part of a reference is a registry if it looks like a host. */
export function splitReference(reference: string): readonly [registry: string, image: string] {
  const [first = '', ...rest] = reference.split('/');
  return rest.length > 0 && (/[.:]/.test(first) || first === 'localhost') ? [first, rest.join('/')] : [DOCKER_HUB, reference];
}

/** The image in its registry, without a login. */
export function registrySource(reference: string): InstanceSource {
  const [registry, alias] = splitReference(reference);
  return { type: 'image', mode: 'pull', protocol: 'oci', server: `https://${registry}`, alias, certificate: '', allow_inconsistent: false };
}

/** Reads a URL of the API in the stack's project. */
type Read = <T>(url: string, query?: Query) => Promise<T>;
type Known = Pick<ComposeServer, 'project' | 'isClustered' | 'isLocal' | 'sourceOf' | 'sha256'>;

/** Asks the server for the rest of what the translation needs. */
export async function readComposeServer(read: Read, known: Known): Promise<ComposeServer> {
  const [profile, networks, pools] = await Promise.all([
    read<Profile>('/1.0/profiles/default'),
    read<Network[]>('/1.0/networks', { recursion: 1 }),
    known.isClustered ? read<StoragePool[]>('/1.0/storage-pools', { recursion: 1 }) : [],
  ]);
  return {
    ...known,
    images: await read<Image[]>('/1.0/images', { recursion: 1 }),
    profileDevices: profile.devices ?? {},
    networks: networks.filter(({ managed }) => managed).map(({ name, type, config }) => ({ name, type, config: config ?? {} })),
    sharedPools: pools.filter(({ driver }) => driver === 'cephfs').map(({ name }) => name),
    layoutOf: (stack) => read<StackLayout>(path`/1.0/x-stack-layouts/${stack}`),
  };
}
