import { memoized } from '@incus/base/memoized.js';
import type { InstanceSource } from '@incus/api/instances/instance.js';
import type { Network } from '@incus/api/networks/network.js';
import type { Profile } from '@incus/api/projects/profile.js';
import { type IncusClient, path } from '@incus/client/incus-client.js';
import type { Cli } from '../../../cli/cli.js';
import { ifFound } from '../../../cli/if-found.js';
import { imageSources } from '../image-sources.js';

/** What the translation of a Compose file needs to know of the server. */
export interface ComposeHost {
  /** The pool of the default profile's root disk. Empty: it has none. */
  readonly pool: string;
  /** Whether services reach each other only on the same member. */
  readonly needsOneMember: boolean;
  /** Whether paths of the client are paths of the server. */
  readonly isLocal: boolean;
  sourceOf(reference: string): Promise<InstanceSource>;
}

const DOCKER_HUB = 'docker.io';

/** As in Docker, the first part of a reference is a registry if it looks like a host. */
export function splitReference(reference: string): readonly [registry: string, image: string] {
  const [first = '', ...rest] = reference.split('/');
  return rest.length > 0 && (/[.:]/.test(first) || first === 'localhost') ? [first, rest.join('/')] : [DOCKER_HUB, reference];
}

export async function composeHost(cli: Cli, client: IncusClient, remote: string): Promise<ComposeHost> {
  const devices = Object.values((await client.get<Profile>('/1.0/profiles/default')).value.devices ?? {});
  const attached = devices.find(({ type, network }) => type === 'nic' && network)?.['network'];
  const network = attached === undefined ? undefined : (await ifFound(client.get<Network>(path`/1.0/networks/${attached}`)))?.value;
  const byRemote = imageSources(cli, client, remote);
  const isClustered = await client.isClustered();
  return {
    pool: devices.find((device) => device['type'] === 'disk' && device['path'] === '/')?.['pool'] ?? '',
    needsOneMember: isClustered && network?.type === 'bridge',
    isLocal: client.transport.socketPath !== '' && !isClustered,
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
