import type { RouteLogEntry } from '@incus/api/ingress/route.js';
import { command } from '../../cli/command.js';
import { columnsFlag, formatFlag, intFlag } from '../../cli/flags.js';
import type { Column } from '../../output/columns.js';
import { checkListFormat } from '../../output/render.js';
import { printObjects } from '../objects/listing.js';
import { namedRoute } from './route-operands.js';

const DEFAULT_COLUMNS = 'tcmpsbde';
const COLUMNS: Readonly<Record<string, Column<RouteLogEntry>>> = {
  t: { name: 'TIME', show: (it) => it.time },
  c: { name: 'CLIENT', show: (it) => it.client },
  m: { name: 'METHOD', show: (it) => it.method },
  h: { name: 'HOST', show: (it) => it.host },
  p: { name: 'PATH', show: (it) => it.path },
  s: { name: 'STATUS', show: (it) => (it.status === 0 ? '' : String(it.status)) },
  b: { name: 'BYTES', show: (it) => String(it.bytes) },
  d: { name: 'DURATION', show: (it) => `${it.duration_ms} ms` },
  e: { name: 'PROBLEM', show: (it) => it.problem },
  L: { name: 'LOCATION', show: (it) => it.location },
};

export const logs = command({
  name: 'logs',
  aliases: ['log'],
  usage: '[<remote>:]<route>',
  short: 'Show the latest requests of a route',
  long: `Show the latest requests of a route

Default column layout: ${DEFAULT_COLUMNS}

Columns (-c):
  t - Time, in UTC
  c - Address of the visitor
  m - Method
  h - Host
  p - Path
  s - Status of the response
  b - Bytes sent to the visitor
  d - Duration
  e - Why the request has not ended as usual
  L - Member that the visitor has connected to`,
  example: `incus route logs shop.example.com --tail 20
    Show the last 20 requests`,
  arity: [1, 1],
  flags: {
    tail: intFlag('Number of requests, at most 1000', { initial: 100 }),
    columns: columnsFlag(DEFAULT_COLUMNS),
    format: formatFlag(),
  },
  check: (flags) => checkListFormat(flags.format),
  async run({ cli, args, flags }) {
    const { routes, route } = await namedRoute(cli, args[0]!);
    const items = await routes.log(route.name, { limit: flags.tail });
    printObjects({ format: flags.format, columns: flags.columns, known: COLUMNS, items, type: '[]RouteLogEntry' });
  },
});
