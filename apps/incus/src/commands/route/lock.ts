import type { KeptRouteLock } from '@incus/api/ingress/route-locks.js';
import { Routes } from '@incus/client/resources/routes.js';
import { command, group } from '../../cli/command.js';
import { boolFlag, columnsFlag, formatFlag } from '../../cli/flags.js';
import { requireProject } from '../../cli/known-project.js';
import type { Column } from '../../output/columns.js';
import { checkListFormat } from '../../output/render.js';
import { printLine } from '../../output/stdio.js';
import { printObjects } from '../objects/listing.js';

const DEFAULT_COLUMNS = 'nau';
const COLUMNS: Readonly<Record<string, Column<KeptRouteLock>>> = {
  e: { name: 'PROJECT', show: (it) => it.project },
  n: { name: 'NAME', show: (it) => it.name },
  a: { name: 'ALLOW', show: (it) => it.allow.replaceAll(',', '\n') },
  u: { name: 'USERS', show: (it) => it.users.join('\n') },
};

const list = command({
  name: 'list',
  aliases: ['ls'],
  usage: '[<remote>:]',
  short: 'List the locks of names that have no route',
  long: `List the locks of names that have no route

A name keeps its password and its allowed addresses when its route ends. Its next route gets them.

Default column layout: ${DEFAULT_COLUMNS}

Columns (-c):
  e - Project
  n - Host and path
  a - Allowed visitors
  u - Users with a password`,
  arity: [0, 1],
  flags: { 'all-projects': boolFlag('List the locks of all projects'), columns: columnsFlag(DEFAULT_COLUMNS), format: formatFlag() },
  check: (flags) => checkListFormat(flags.format),
  async run({ cli, args, flags, given }) {
    const allProjects = flags['all-projects'];
    if (cli.flags.project !== '' && allProjects) throw new Error("Can't specify --project with --all-projects");
    const { client } = await cli.remote(args[0] ?? '');
    const items = await new Routes(client).keptLocks({ allProjects });
    if (items.length === 0 && !allProjects) await requireProject(client);
    const columns = allProjects && !given.has('columns') ? `e${DEFAULT_COLUMNS}` : flags.columns;
    printObjects({ format: flags.format, columns, known: COLUMNS, items, type: '[]KeptRouteLock' });
  },
});

const remove = command({
  name: 'remove',
  aliases: ['delete', 'rm'],
  usage: '[<remote>:]<host>[/<prefix>]',
  short: 'Remove the lock of a name that has no route',
  example: `incus route lock remove wiki.example.com
    The next route of this name, and the routes below it, no longer get its password and its allowed addresses`,
  arity: [1, 1],
  flags: {},
  async run({ cli, args }) {
    const { client, name } = await cli.resource(args[0]!);
    await new Routes(client).removeKeptLock(name);
    if (!cli.quiet) printLine(`Lock of ${name} removed`);
  },
});

export const lock = group({ name: 'lock', short: 'Manage the locks of names that have no route', commands: [list, remove] });
