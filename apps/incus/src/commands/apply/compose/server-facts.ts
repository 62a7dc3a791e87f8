import { createHash } from 'node:crypto';
import { memoized } from '@incus/base/memoized.js';
import type { Query } from '@incus/client/calls.js';
import { readComposeServer, registrySource, splitReference } from '@incus/client/compose/server-facts.js';
import type { ComposeServer } from '@incus/client/compose/translate/stack.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import type { Cli } from '../../../cli/cli.js';
import { imageSources } from '../image-sources.js';
import { requireApplyServer } from '../server-release.js';

export async function composeServer(cli: Cli, client: IncusClient, remote: string): Promise<ComposeServer> {
  await requireApplyServer(client);
  const isClustered = await client.isClustered();
  const byRemote = imageSources(cli, client, remote);
  return readComposeServer(async <T>(url: string, query: Query = {}) => (await client.get<T>(url, { query })).value, {
    project: client.project || 'default',
    isClustered,
    isLocal: client.transport.socketPath !== '' && !isClustered,
    sha256: (text) => createHash('sha256').update(text).digest('hex'),
    sourceOf: memoized(async (reference: string) => {
      const [registry, image] = splitReference(reference);
      // A remote may have credentials or a certificate for the registry.
      const known = [...cli.config.remotes].find(
        ([, { protocol, addr }]) => protocol === 'oci' && URL.canParse(addr) && new URL(addr).host === registry,
      );
      return known === undefined ? registrySource(reference) : byRemote(`${known[0]}:${image}`);
    }),
  });
}
