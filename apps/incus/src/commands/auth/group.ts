import { ALLOW_ROOT, type AuthGroup, type AuthGroupPut } from '@incus/api/access/auth-group.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { path } from '@incus/client/incus-client.js';
import type { Cli } from '../../cli/cli.js';
import { command, group } from '../../cli/command.js';
import { boolFlag, columnsFlag, formatFlag, textFlag } from '../../cli/flags.js';
import { writable } from '../../input/writable.js';
import type { Column } from '../../output/columns.js';
import { checkListFormat } from '../../output/render.js';
import { printLine } from '../../output/stdio.js';
import { yamlFromStdin } from '../objects/create.js';
import type { ObjectKind } from '../objects/kind.js';
import { locate } from '../objects/kind.js';
import { printObjects } from '../objects/listing.js';
import { deleteVerb, editVerb, renameVerb, showVerb } from '../objects/verbs.js';
import { refuseProjectFlag, ROLE_ON_PROJECT } from './project-flag.js';

const URL = '/1.0/x-auth/groups';
const KIND: ObjectKind = {
  noun: 'group',
  usage: '[<remote>:]<group>',
  words: 1,
  shape: 'AuthGroup',
  putShape: 'AuthGroupPut',
  url: ([name]) => path`/1.0/x-auth/groups/${name!}`,
};

export const allowRootFlag = boolFlag('Also grant a role whose holder can become root of the servers');
export const rootQuery = (allowsRoot: boolean): { readonly [ALLOW_ROOT]?: 'true' } => (allowsRoot ? { [ALLOW_ROOT]: 'true' } : {});

/** Fails if the group was changed since it was read. @param change Edits the members and roles in place. */
export async function changeGroup(cli: Cli, argument: string, change: (group: AuthGroupPut) => void, allowsRoot = false): Promise<string> {
  const { client, names, url } = await locate(KIND, cli, [argument]);
  const { value, etag } = await client.get<AuthGroup>(url);
  const body = writable<AuthGroupPut>(value, 'AuthGroupPut');
  body.members ??= [];
  body.roles ??= [];
  change(body);
  await client.put(url, body, { etag, query: rootQuery(allowsRoot) });
  return names[0]!;
}

export async function listGroups(client: IncusClient): Promise<AuthGroup[]> {
  await client.requireExtension('x_auth');
  return (await client.get<AuthGroup[]>(URL, { query: { recursion: 1 } })).value;
}

const create = command({
  name: 'create',
  usage: KIND.usage,
  short: 'Create an authorization group',
  example: `incus auth group create developers
incus auth role add developers operator project/web
incus auth identity add developers oidc/alice@example.org

incus auth group create developers < config.yaml
    Create a group with members and roles from config.yaml`,
  arity: [1, 1],
  flags: { 'allow-root': allowRootFlag, description: textFlag('Group description') },
  async run({ cli, args, flags }) {
    refuseProjectFlag(cli, ROLE_ON_PROJECT);
    const input = await yamlFromStdin<AuthGroupPut>('AuthGroupPut');
    const { client, names } = await locate(KIND, cli, args);
    await client.requireExtension('x_auth');
    const body = { ...input, description: flags.description || (input.description ?? ''), name: names[0]! };
    await client.post(URL, body, { query: rootQuery(flags['allow-root']) });
    if (!cli.quiet) printLine(`Group ${names[0]!} created`);
  },
});

const DEFAULT_COLUMNS = 'ndmr';
const COLUMNS: Readonly<Record<string, Column<AuthGroup>>> = {
  n: { name: 'NAME', show: (it) => it.name },
  d: { name: 'DESCRIPTION', show: (it) => it.description },
  m: { name: 'MEMBERS', show: (it) => String((it.members ?? []).length) },
  r: { name: 'ROLES', show: (it) => String((it.roles ?? []).length) },
};

const list = command({
  name: 'list',
  aliases: ['ls'],
  usage: '[<remote>:]',
  short: 'List authorization groups',
  long: `List authorization groups

Default column layout: ndmr

Columns (-c):
  n - Name
  d - Description
  m - Number of members
  r - Number of roles`,
  arity: [0, 1],
  flags: { columns: columnsFlag(DEFAULT_COLUMNS), format: formatFlag() },
  check: (flags) => checkListFormat(flags.format),
  async run({ cli, args, flags }) {
    const { client } = await cli.remote(args[0] ?? '');
    const items = await listGroups(client);
    printObjects({ format: flags.format, columns: flags.columns, known: COLUMNS, items, type: '[]AuthGroup' });
  },
});

export const groups = group({
  name: 'group',
  short: 'Manage authorization groups',
  commands: [
    create,
    deleteVerb(KIND, { title: 'Group' }),
    editVerb(KIND, {
      short: 'Edit a group',
      header: '### The group as YAML. Lines that start with # are ignored.',
    }),
    list,
    renameVerb(KIND, { title: 'Group' }),
    showVerb(KIND, { short: 'Show a group with its members and roles' }),
  ],
});
