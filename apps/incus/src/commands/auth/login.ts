import type { AuthLogin } from '@incus/api/access/auth-login.js';
import { path } from '@incus/client/incus-client.js';
import { command, group } from '../../cli/command.js';
import { columnsFlag, formatFlag } from '../../cli/flags.js';
import type { Column } from '../../output/columns.js';
import { localDate } from '../../output/dates.js';
import { checkListFormat } from '../../output/render.js';
import { printLine } from '../../output/stdio.js';
import { printObjects } from '../objects/listing.js';

/** Shortens a fingerprint, as other lists do. */
export const shortIdentity = (identity: string): string => identity.replace(/^(tls\/.{12}).*/, '$1');

const DEFAULT_COLUMNS = 'inmace';
const COLUMNS: Readonly<Record<string, Column<AuthLogin>>> = {
  i: { name: 'ID', show: (it) => it.id },
  n: { name: 'IDENTITY', show: (it) => shortIdentity(it.identity) },
  m: { name: 'METHOD', show: (it) => it.method },
  a: { name: 'ADDRESS', show: (it) => it.address },
  b: { name: 'BROWSER', show: (it) => it.user_agent },
  c: { name: 'CREATED AT', show: (it) => localDate(it.created_at) },
  e: { name: 'EXPIRES AT', show: (it) => localDate(it.expires_at) },
};

const list = command({
  name: 'list',
  aliases: ['ls'],
  usage: '[<remote>:]',
  short: 'List your logins, or all as an administrator',
  long: `List your logins, or all as an administrator

Default column layout: inmace

Columns (-c):
  i - ID
  n - Identity
  m - Method: link, passkey or recovery-code
  a - Address from which the browser logged in
  b - Browser (user agent)
  c - Creation date
  e - Expiry date`,
  arity: [0, 1],
  flags: { columns: columnsFlag(DEFAULT_COLUMNS), format: formatFlag() },
  check: (flags) => checkListFormat(flags.format),
  async run({ cli, args, flags }) {
    const { client } = await cli.remote(args[0] ?? '');
    await client.requireExtension('x_auth_logins');
    const { value } = await client.get<AuthLogin[]>('/1.0/x-auth/logins');
    printObjects({ format: flags.format, columns: flags.columns, known: COLUMNS, items: value, type: '[]AuthLogin' });
  },
});

const revoke = command({
  name: 'revoke',
  usage: '[<remote>:]<id>',
  short: 'End a login and close its connections',
  arity: [1, 1],
  async run({ cli, args }) {
    const { client, name } = await cli.resource(args[0]!);
    await client.requireExtension('x_auth_logins');
    await client.delete(path`/1.0/x-auth/logins/${name}`);
    if (!cli.quiet) printLine(`Login ${name} revoked`);
  },
});

export const logins = group({ name: 'login', short: 'Manage the logins of browsers', commands: [list, revoke] });
