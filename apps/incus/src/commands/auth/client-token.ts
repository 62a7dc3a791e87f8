import { shellCommand } from '@incus/base/shell-command.js';
import { type AuthClientToken, SHARING_EXTENSION } from '@incus/api/access/sharing.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { command } from '../../cli/command.js';
import { localDate } from '../../output/dates.js';
import { printErrorLine, printLine } from '../../output/stdio.js';

export async function newClientToken(client: IncusClient, identity: string): Promise<AuthClientToken> {
  await client.requireExtension(SHARING_EXTENSION);
  return (await client.post<AuthClientToken>('/1.0/x-auth/client-tokens', { identity })).envelope.metadata;
}

export const remoteAddCommand = (remote: string, { token }: AuthClientToken): string =>
  `${shellCommand('incus', 'remote', 'add', remote, token)} && ${shellCommand('incus', 'remote', 'switch', remote)}`;

export const clientToken = command({
  name: 'client-token',
  usage: '[<remote>:][<identity>]',
  short: 'Print a single-use token that adds a computer of a colleague',
  long: `Print a single-use token that adds a computer of a colleague

The client that uses it has the roles of that person, and ends with them. An
administrator names user/NAME. Colleagues come from "incus project share".`,
  arity: [0, 1],
  async run({ cli, args }) {
    const { client, name } = await cli.resource(args[0] ?? '');
    const { identity, token, expires_at } = await newClientToken(client, name);
    if (!cli.quiet)
      printErrorLine(`This token adds one client of ${identity}. Before ${localDate(expires_at)}, run: incus remote add NAME TOKEN`);
    printLine(token);
  },
});
