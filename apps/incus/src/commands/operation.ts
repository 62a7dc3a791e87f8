import type { Operation } from '@incus/api/server/operation.js';
import { path } from '@incus/client/incus-client.js';
import { command, group } from '../cli/command.js';
import { boolFlag, columnsFlag, formatFlag } from '../cli/flags.js';
import type { Column } from '../output/columns.js';
import { parseColumns, rowsOf, yesNo } from '../output/columns.js';
import { localDate } from '../output/dates.js';
import { byColumns } from '../output/natural-sort.js';
import { checkListFormat, printListing, yamlOf } from '../output/render.js';
import { print, printLine } from '../output/stdio.js';

const DEFAULT_COLUMNS = 'itdscC';
const COLUMNS: Readonly<Record<string, Column<Operation>>> = {
  i: { name: 'ID', show: (it) => it.id },
  t: { name: 'TYPE', show: (it) => it.class.toUpperCase() },
  d: { name: 'DESCRIPTION', show: (it) => it.description },
  s: { name: 'STATE', show: (it) => it.status.toUpperCase() },
  c: { name: 'CANCELABLE', show: (it) => yesNo(it.may_cancel) },
  C: { name: 'CREATED', show: (it) => localDate(it.created_at) },
  L: { name: 'LOCATION', show: (it) => it.location },
};

const list = command({
  name: 'list',
  aliases: ['ls'],
  usage: '[<remote>:]',
  short: 'List background operations',
  long: `List background operations

Default column layout: itdscC, with L in clusters

Columns (-c):
  i - ID
  t - Type
  d - Description
  s - State
  c - Cancelable
  C - Created
  L - Location of the operation (e.g. its cluster member)`,
  arity: [0, 1],
  flags: { format: formatFlag(), 'all-projects': boolFlag('List operations from all projects'), columns: columnsFlag(DEFAULT_COLUMNS) },
  check: (flags) => checkListFormat(flags.format),
  async run({ cli, args, flags }) {
    const { client, name } = await cli.resource(args[0] ?? '');
    if (name !== '') throw new Error("Filtering isn't supported yet");
    const [{ value }, clustered] = await Promise.all([
      client.get<Record<string, Operation[]>>('/1.0/operations', {
        query: { recursion: 1, 'all-projects': flags['all-projects'] ? 'true' : undefined },
      }),
      client.isClustered(),
    ]);
    const operations = Object.values(value ?? {}).flat();
    const columns = parseColumns(COLUMNS, flags.columns === DEFAULT_COLUMNS && clustered ? `${DEFAULT_COLUMNS}L` : flags.columns);
    printListing(flags.format, {
      header: columns.map((column) => column.name),
      rows: rowsOf(columns, operations).sort(byColumns),
      raw: operations,
      type: '[]Operation',
    });
  },
});

const show = command({
  name: 'show',
  usage: '[<remote>:]<operation>',
  short: 'Show details on a background operation',
  example: 'incus operation show 344a79e4-d88a-45bf-9c39-c72c26f6ab8a\n    Show details on that operation UUID',
  arity: [1, 1],
  async run({ cli, args }) {
    const { client, name } = await cli.resource(args[0]!);
    const { value } = await client.get<Operation>(path`/1.0/operations/${name}`);
    print(yamlOf(value, 'Operation'));
  },
});

const remove = command({
  name: 'delete',
  aliases: ['cancel', 'rm'],
  usage: '[<remote>:]<operation>',
  short: 'Delete a background operation (will attempt to cancel)',
  arity: [1, 1],
  async run({ cli, args }) {
    const { client, name } = await cli.resource(args[0]!);
    await client.delete(path`/1.0/operations/${name}`);
    if (!cli.quiet) printLine(`Operation ${name} deleted`);
  },
});

export const operation = group({
  name: 'operation',
  short: 'List, show and delete background operations',
  hidden: true,
  commands: [list, show, remove],
});
