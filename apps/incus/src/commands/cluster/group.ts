import type { ClusterGroup, ClusterGroupPut } from '@incus/api/cluster/cluster.js';
import { type IncusClient, path } from '@incus/client/incus-client.js';
import { invalid } from '@incus/base/fault.js';
import { because } from '@incus/base/refusal.js';
import { shellCommand } from '@incus/base/shell-command.js';
import { CodedError } from '../../coded-error.js';
import { command, group } from '../../cli/command.js';
import { columnsFlag, formatFlag, textFlag } from '../../cli/flags.js';
import type { Column } from '../../output/columns.js';
import { checkListFormat } from '../../output/render.js';
import { printLine } from '../../output/stdio.js';
import { yamlFromStdin } from '../objects/create.js';
import type { Configured, ObjectKind } from '../objects/kind.js';
import { locate } from '../objects/kind.js';
import { printObjects } from '../objects/listing.js';
import { deleteVerb, editVerb, getVerb, renameVerb, setVerb, showVerb, unsetVerb } from '../objects/verbs.js';
import { loadMember, requireCluster } from './member.js';
import { quoted } from '../../output/go-text.js';

const KIND: ObjectKind = {
  noun: 'cluster group',
  usage: '[<remote>:]<group>',
  words: 1,
  shape: 'ClusterGroup',
  putShape: 'ClusterGroupPut',
  url: ([name]) => path`/1.0/cluster/groups/${name!}`,
};

const create = command({
  name: 'create',
  usage: KIND.usage,
  short: 'Create a cluster group',
  example: `incus cluster group create g1

incus cluster group create g1 < config.yaml
    Create a cluster group with configuration from config.yaml`,
  arity: [1, 1],
  flags: { description: textFlag('Cluster group description') },
  async run({ cli, args, flags }) {
    const input = await yamlFromStdin<ClusterGroupPut>('ClusterGroupPut');
    const { client, names } = await locate(KIND, cli, args);
    const description = flags.description || (input.description ?? '');
    await client.post('/1.0/cluster/groups', {
      description,
      members: input.members ?? null,
      name: names[0]!,
      ...(input.config ? { config: input.config } : {}),
    });
    if (!cli.quiet) printLine(`Cluster group ${names[0]!} created`);
  },
});

const DEFAULT_COLUMNS = 'ndm';
const COLUMNS: Readonly<Record<string, Column<ClusterGroup>>> = {
  n: { name: 'NAME', show: (it) => it.name },
  m: { name: 'MEMBERS', show: (it) => String((it.members ?? []).length) },
  d: { name: 'DESCRIPTION', show: (it) => it.description },
};

const list = command({
  name: 'list',
  aliases: ['ls'],
  usage: '[<remote>:]',
  short: 'List all the cluster groups',
  long: `List all the cluster groups

Default column layout: ndm

Columns (-c):
  n - Name
  d - Description
  m - Member`,
  arity: [0, 1],
  flags: { columns: columnsFlag(DEFAULT_COLUMNS), format: formatFlag() },
  check: (flags) => checkListFormat(flags.format),
  async run({ cli, args, flags }) {
    const { client } = await cli.remote(args[0] ?? '');
    await requireCluster(client);
    const { value } = await client.get<ClusterGroup[]>('/1.0/cluster/groups', { query: { recursion: 1 } });
    printObjects({ format: flags.format, columns: flags.columns, known: COLUMNS, items: value, type: '[]ClusterGroup' });
  },
});

const assign = command({
  name: 'assign',
  aliases: ['apply'],
  usage: '[<remote>:]<member> <group>...',
  short: 'Assign sets of groups to cluster members',
  example: `incus cluster group assign foo default bar
    Set the groups for "foo" to "default" and "bar".

incus cluster group assign foo default
    Reset "foo" to only using the "default" cluster group.`,
  arity: [2, -1],
  async run({ cli, args }) {
    const { name, body, save } = await loadMember(cli, args[0]!);
    // Incus 6.0 takes one argument with commas, which is empty for no groups.
    const list = args.slice(1).join(',');
    body.groups = list === '' ? [] : list.split(',');
    await save();
    if (!cli.quiet) printLine(`Cluster member ${name} added to cluster groups ${list || '(none)'}`);
  },
});

const add = command({
  name: 'add',
  usage: '[<remote>:]<member> <group>',
  short: 'Add member to group',
  long: 'Add a cluster member to a cluster group',
  arity: [2, 2],
  async run({ cli, args }) {
    const { name, body, save } = await loadMember(cli, args[0]!);
    const groupsOf = body.groups ?? [];
    if (groupsOf.includes(args[1]!)) throw new Error(`Cluster member ${name} is already in group ${args[1]!}`);
    body.groups = [...groupsOf, args[1]!];
    await save();
    if (!cli.quiet) printLine(`Cluster member ${name} added to group ${args[1]!}`);
  },
});

const remove = command({
  name: 'remove',
  usage: '[<remote>:]<member> <group>',
  short: 'Remove member from group',
  long: 'Remove a cluster member from a cluster group',
  arity: [2, 2],
  async run({ cli, args }) {
    const { name, body, save } = await loadMember(cli, args[0]!);
    const groupsOf = body.groups ?? [];
    if (!groupsOf.includes(args[1]!)) throw new CodedError('not-set', `Cluster group ${args[1]!} isn't currently applied to ${name}`);
    body.groups = groupsOf.filter((one) => one !== args[1]);
    await save();
    if (!cli.quiet) printLine(`Cluster member ${name} removed from group ${args[1]!}`);
  },
});

/** A stock server keeps a member in its only group, and reports success. */
async function refuseLastGroup(client: IncusClient, name: string, { members }: Partial<ClusterGroupPut>): Promise<void> {
  const { value: groups } = await client.get<ClusterGroup[]>('/1.0/cluster/groups', { query: { recursion: 1 } });
  const grouped = groups.flatMap((one) => (one.name === name ? members : one.members) ?? []);
  const left = groups.flatMap((one) => one.members ?? []).find((member) => !grouped.includes(member));
  if (left === undefined) return;
  const command = shellCommand('incus', 'cluster', 'group', 'add', left, 'GROUP');
  throw invalid(
    `Cluster member ${quoted(left)} cannot leave its only group. Nothing was changed`,
    because('in-use', 'members', { label: 'Keep it in "members", or add it to a different group first', command }),
  );
}

const edit = editVerb(KIND, {
  checkEdit: refuseLastGroup,
  short: 'Edit a cluster group',
  header: '### The cluster group as YAML. Lines that start with # are ignored.',
});

/** Those of 6.0 would ignore it. */
const check = ({ config }: Partial<Configured>): void => {
  if (config === undefined) throw new Error('Cluster groups have no configuration on this server: it needs release 7.0 or newer');
};

export const groups = group({
  name: 'group',
  runnable: false,
  short: 'Manage cluster groups',
  commands: [
    assign,
    create,
    deleteVerb(KIND, { title: 'Cluster group', several: 'continue', short: 'Delete a cluster group' }),
    edit,
    list,
    remove,
    renameVerb(KIND, { title: 'Cluster group', short: 'Rename a cluster group' }),
    showVerb(KIND),
    getVerb(KIND),
    setVerb(KIND, 'cluster group', { check }),
    unsetVerb(KIND, { check }),
    add,
  ],
});
