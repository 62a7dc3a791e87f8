import type { Route } from '@incus/api/ingress/route.js';
import { Routes } from '@incus/client/resources/routes.js';
import { command } from '../../cli/command.js';
import { boolFlag, columnsFlag, formatFlag } from '../../cli/flags.js';
import { requireProject } from '../../cli/known-project.js';
import type { Column } from '../../output/columns.js';
import { withLocalTimes } from '../../output/dates.js';
import { checkListFormat } from '../../output/render.js';
import { printObjects } from '../objects/listing.js';
import { backendsOf, optionTexts, problemsOf } from './route-text.js';

const DEFAULT_COLUMNS = 'ubsp';
const COLUMNS: Readonly<Record<string, Column<Route>>> = {
  e: { name: 'PROJECT', show: (it) => it.project },
  n: { name: 'NAME', show: (it) => it.name },
  u: { name: 'URL', show: (it) => it.url },
  b: { name: 'BACKENDS', show: (it) => backendsOf(it).join('\n') },
  o: { name: 'OPTIONS', show: (it) => optionTexts(it).join('\n') },
  s: { name: 'STATUS', show: (it) => it.status.toUpperCase() },
  p: {
    name: 'PROBLEMS',
    show: (it) =>
      problemsOf(it)
        .map(({ message }) => withLocalTimes(message))
        .join('\n'),
  },
};

export const list = command({
  name: 'list',
  aliases: ['ls'],
  usage: '[<remote>:][<instance>]',
  short: 'List routes',
  long: `List routes

Default column layout: ${DEFAULT_COLUMNS}

Columns (-c):
  e - Project
  n - Host and path
  u - URL
  b - Instances and their ports
  o - Options
  s - Status
  p - Checks that are not in order`,
  example: `incus route list web
    List the routes of instance "web"`,
  arity: [0, 1],
  flags: { 'all-projects': boolFlag('List the routes of all projects'), columns: columnsFlag(DEFAULT_COLUMNS), format: formatFlag() },
  check: (flags) => checkListFormat(flags.format),
  async run({ cli, args, flags, given }) {
    const allProjects = flags['all-projects'];
    if (cli.flags.project !== '' && allProjects) throw new Error("Can't specify --project with --all-projects");
    const { client, name } = await cli.resource(args[0] ?? '');
    const items = await new Routes(client).list({ allProjects, instance: name || undefined });
    if (items.length === 0 && !allProjects) await requireProject(client);
    const columns = allProjects && !given.has('columns') ? `e${DEFAULT_COLUMNS}` : flags.columns;
    printObjects({ format: flags.format, columns, known: COLUMNS, items, type: '[]Route' });
  },
});
