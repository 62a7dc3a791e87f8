import { PINNED_TOKENS_EXTENSION, pinnedToken } from '@incus/api/access/api-token-text.js';
import type { AuthToken, AuthTokenSecret, AuthTokensPost } from '@incus/api/access/auth-token.js';
import { type IncusClient, path } from '@incus/client/incus-client.js';
import { command, group } from '../../cli/command.js';
import { boolFlag, columnsFlag, formatFlag, textFlag } from '../../cli/flags.js';
import type { Column } from '../../output/columns.js';
import { isZeroTime, localDate } from '../../output/dates.js';
import { checkListFormat } from '../../output/render.js';
import { printErrorLine, printLine } from '../../output/stdio.js';
import { printObjects } from '../objects/listing.js';
import { refuseProjectFlag, ROLE_ON_PROJECT } from './project-flag.js';

const URL = '/1.0/x-auth/tokens';
const USAGE = '[<remote>:]<token>';

async function fingerprintOf(client: IncusClient): Promise<string> {
  await client.requireExtension(PINNED_TOKENS_EXTENSION);
  const fingerprint = (await client.server()).environment?.certificate_fingerprint;
  if (!fingerprint) throw new Error('The server does not show the fingerprint of its certificate. Create the token without --pin');
  return fingerprint;
}

const create = command({
  name: 'create',
  usage: USAGE,
  short: 'Create an API token',
  long: `Create an API token

Prints the token, which cannot be shown again. A program sends it as "Authorization: Bearer TOKEN" and gets the token's roles.
This client takes it from INCUS_TOKEN, together with INCUS_URL, or with "incus remote add --token".`,
  example: 'incus auth token create ci --groups deployers --expiry 30d',
  arity: [1, 1],
  flags: {
    groups: textFlag('Groups of the token, separated by commas'),
    expiry: textFlag('Lifetime of the token, such as 12H or 30d, or never (default: 90d)'),
    description: textFlag('Token description'),
    pin: boolFlag("Add the fingerprint of the server's certificate, so that clients need no other way to verify the server"),
  },
  async run({ cli, args, flags }) {
    refuseProjectFlag(cli, ROLE_ON_PROJECT);
    const { client, name } = await cli.resource(args[0]!);
    await client.requireExtension('x_auth_tokens');
    const fingerprint = flags.pin ? await fingerprintOf(client) : undefined;
    const groups = flags.groups.split(',').filter((it) => it !== '');
    const body: AuthTokensPost = { name, description: flags.description, groups, expiry: flags.expiry };
    const { envelope } = await client.post<AuthTokenSecret>(URL, body);
    if (!cli.quiet) printErrorLine(`Token ${name} created. It cannot be shown again:`);
    const { token } = envelope.metadata;
    printLine(fingerprint === undefined ? token : pinnedToken(token, fingerprint));
  },
});

const remove = command({
  name: 'delete',
  aliases: ['rm'],
  usage: USAGE,
  short: 'Delete an API token and close its connections',
  arity: [1, 1],
  async run({ cli, args }) {
    const { client, name } = await cli.resource(args[0]!);
    await client.delete(path`/1.0/x-auth/tokens/${name}`);
    if (!cli.quiet) printLine(`Token ${name} deleted`);
  },
});

const dateOf = (time: string, otherwise: string): string => (isZeroTime(time) ? otherwise : localDate(time));

const DEFAULT_COLUMNS = 'ngeu';
const COLUMNS: Readonly<Record<string, Column<AuthToken>>> = {
  n: { name: 'NAME', show: (it) => it.name },
  d: { name: 'DESCRIPTION', show: (it) => it.description },
  g: { name: 'GROUPS', show: (it) => it.groups.join(', ') },
  c: { name: 'CREATED AT', show: (it) => localDate(it.created_at) },
  e: { name: 'EXPIRES AT', show: (it) => dateOf(it.expires_at, 'never') },
  u: { name: 'LAST USED AT', show: (it) => dateOf(it.last_used_at, 'never') },
};

const list = command({
  name: 'list',
  aliases: ['ls'],
  usage: '[<remote>:]',
  short: 'List API tokens',
  long: `List API tokens

Default column layout: ngeu

Columns (-c):
  n - Name
  d - Description
  g - Groups
  c - Creation date
  e - Expiry date
  u - Last use, accurate to ten minutes`,
  arity: [0, 1],
  flags: { columns: columnsFlag(DEFAULT_COLUMNS), format: formatFlag() },
  check: (flags) => checkListFormat(flags.format),
  async run({ cli, args, flags }) {
    const { client } = await cli.remote(args[0] ?? '');
    await client.requireExtension('x_auth_tokens');
    const { value } = await client.get<AuthToken[]>(URL, { query: { recursion: 1 } });
    printObjects({ format: flags.format, columns: flags.columns, known: COLUMNS, items: value, type: '[]AuthToken' });
  },
});

export const tokens = group({ name: 'token', short: 'Manage API tokens', commands: [create, remove, list] });
