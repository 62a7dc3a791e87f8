import { createHash } from 'node:crypto';
import { memoized } from '@incus/base/memoized.js';
import type { Network } from '@incus/api/networks/network.js';
import type { Profile } from '@incus/api/projects/profile.js';
import { STACKS_EXTENSION, type StackLayout } from '@incus/api/server/stack.js';
import type { StoragePool } from '@incus/api/storage/storage-pool.js';
import { type IncusClient, path } from '@incus/client/incus-client.js';
import type { Cli } from '../../../cli/cli.js';
import { imageSources } from '../image-sources.js';
import { type ComposeServer, TOO_OLD } from './translate/stack.js';

const DOCKER_HUB = 'docker.io';

/** As in Docker, the first part of a reference is a registry if it looks like a host. */
export function splitReference(reference: string): readonly [registry: string, image: string] {
  const [first = '', ...rest] = reference.split('/');
  return rest.length > 0 && (/[.:]/.test(first) || first === 'localhost') ? [first, rest.join('/')] : [DOCKER_HUB, reference];
}

export async function composeServer(cli: Cli, client: IncusClient, remote: string): Promise<ComposeServer> {
  const [hasStacks, isClustered] = [await client.hasExtension(STACKS_EXTENSION), await client.isClustered()];
  const list = async <T>(url: string): Promise<T[]> => (await client.get<T[]>(url, { query: { recursion: 1 } })).value;
  const [profile, networks, pools] = await Promise.all([
    client.get<Profile>('/1.0/profiles/default'),
    list<Network>('/1.0/networks'),
    isClustered ? list<StoragePool>('/1.0/storage-pools') : [],
  ]);
  const byRemote = imageSources(cli, client, remote);
  return {
    ...{ project: client.project || 'default', hasStacks, isClustered },
    isLocal: client.transport.socketPath !== '' && !isClustered,
    profileDevices: profile.value.devices ?? {},
    networks: networks.filter(({ managed }) => managed).map(({ name, type, config }) => ({ name, type, config: config ?? {} })),
    sharedPools: pools.filter(({ driver }) => driver === 'cephfs').map(({ name }) => name),
    layoutOf: async (stack) =>
      hasStacks ? (await client.get<StackLayout>(path`/1.0/x-stack-layouts/${stack}`)).value : { own_networks: false, reason: TOO_OLD },
    sha256: (text) => createHash('sha256').update(text).digest('hex'),
    sourceOf: memoized(async (reference: string) => {
      const [registry, image] = splitReference(reference);
      const server = `https://${registry}`;
      // A remote may have credentials or a certificate for the registry.
      const known = [...cli.config.remotes].find(
        ([, { protocol, addr }]) => protocol === 'oci' && URL.canParse(addr) && new URL(addr).host === registry,
      );
      if (known !== undefined) return byRemote(`${known[0]}:${image}`);
      return { type: 'image', mode: 'pull', protocol: 'oci', server, alias: image, certificate: '', allow_inconsistent: false };
    }),
  };
}
