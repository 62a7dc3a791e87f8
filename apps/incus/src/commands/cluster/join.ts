import { existsSync, writeFileSync } from 'node:fs';
import type { Server } from '@incus/api/server/server.js';
import { parseHostPort } from '@incus/base/host-port.js';
import { encodeJoinToken, joinTokenOf } from '@incus/client/join-token.js';
import type { Cli, Resource } from '../../cli/cli.js';
import { command } from '../../cli/command.js';
import { askText } from '../../input/ask.js';
import { quoted } from '../../output/go-text.js';
import { canonicalAddress, HTTPS_PORT, isWildcard, ownAddress } from '../admin/network-address.js';
import { askMemberConfig, confirmJoin, joinCluster } from './join-steps.js';

export const join = command({
  name: 'join',
  usage: '<remote>: [<remote>:]',
  short: 'Join an existing server to a cluster',
  long: `Join an existing server to a cluster

The first remote is the cluster. The second is the server that joins, or else the default remote.`,
  example: 'incus cluster join office: new-server:',
  arity: [1, 2],
  async run({ cli, args }) {
    const { client: cluster } = await wholeRemote(cli, args[0]!);
    const { client: member, remote } = await wholeRemote(cli, args[1] ?? '');
    if (!(await cluster.isClustered())) throw new Error("Target isn't a cluster");
    if (await member.isClustered()) throw new Error('Target server is already clustered');
    const server = await member.server();
    const address = askAddress(server);
    const usual = server.environment?.server_name ?? '';
    const name = askText(`What member name should be used to identify this server in the cluster? [default=${usual}]: `, usual);
    confirmJoin(server);
    const memberConfig = await askMemberConfig(cluster);
    const token = joinTokenOf((await cluster.useProject('').operation('POST', '/1.0/cluster/members', { server_name: name })).state);
    if (typeof token === 'string') throw new Error(`Failed converting token operation to join token: ${token}`);
    const { config, environment } = await cluster.server();
    const certificate = environment?.certificate ?? '';
    await joinCluster(member.useProject(''), {
      enabled: true,
      server_name: name,
      server_address: address,
      member_config: memberConfig,
      cluster_address: config['cluster.https_address'] ?? token.addresses[0] ?? '',
      cluster_certificate: certificate,
      cluster_token: encodeJoinToken(token),
    });
    // The new member now shows the cluster's certificate.
    const pinned = cli.config.serverCertificatePath(remote);
    if (existsSync(pinned) && !cli.config.remotes.get(remote)!.global) writeFileSync(pinned, certificate);
  },
});

async function wholeRemote(cli: Cli, argument: string): Promise<Resource> {
  const resource = await cli.resource(argument);
  if (resource.name !== '') throw new Error(`Invalid remote ${quoted(argument)}: it must end with a colon`);
  return resource;
}

function askAddress({ environment }: Server): string {
  const [listening] = environment?.addresses ?? [];
  const usual = listening === undefined ? ownAddress() : listening.replace(new RegExp(`:${HTTPS_PORT}$`), '');
  return askText(`What IP address or DNS name should be used to reach this server? [default=${usual}]: `, usual, (text) => {
    if (isWildcard(parseHostPort(canonicalAddress(text)).host)) throw new Error('Invalid IP address or DNS name');
  });
}
