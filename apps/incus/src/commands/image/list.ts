import type { Image } from '@incus/api/images/image.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { command } from '../../cli/command.js';
import { boolFlag, columnsFlag, formatFlag } from '../../cli/flags.js';
import type { Column } from '../../output/columns.js';
import { parseColumns, rowsOf } from '../../output/columns.js';
import { fieldsOf } from '../../output/conform.js';
import { localDate } from '../../output/dates.js';
import { byBytes } from '../../output/go-text.js';
import { byColumns } from '../../output/natural-sort.js';
import { checkListFormat, printListing } from '../../output/render.js';
import { abbreviates, pattern, serverFilter, splitFilters } from '../instance/list-filter.js';

const DEFAULT_COLUMNS = 'lfpdatsu';

export const mebibytes = (bytes: number): string => `${(bytes / 1024 / 1024).toFixed(2)}MiB`;

const COLUMNS: Readonly<Record<string, Column<Image>>> = {
  a: { name: 'ARCHITECTURE', show: (it) => it.architecture },
  d: { name: 'DESCRIPTION', show: (it) => it.properties?.['description'] ?? '' },
  e: { name: 'PROJECT', show: (it) => it.project },
  f: { name: 'FINGERPRINT', show: (it) => it.fingerprint.slice(0, 12) },
  F: { name: 'FINGERPRINT', show: (it) => it.fingerprint },
  l: { name: 'ALIAS', show: shortestAlias },
  L: { name: 'ALIASES', show: (it) => aliasesOf(it).sort(byBytes).join('\n') },
  p: { name: 'PUBLIC', show: (it) => (it.public ? 'yes' : 'no') },
  s: { name: 'SIZE', show: (it) => mebibytes(it.size) },
  t: { name: 'TYPE', show: (it) => (it.type || 'container').toUpperCase() },
  u: { name: 'UPLOAD DATE', show: (it) => localDate(it.uploaded_at) },
};

const aliasesOf = (image: Image): string[] => (image.aliases ?? []).map((alias) => alias.name);

function shortestAlias(image: Image): string {
  const names = aliasesOf(image);
  const shortest = names.reduce((best, name) => (best === '' || (name !== '' && name.length < best.length) ? name : best), '');
  return names.length > 1 ? `${shortest} (${names.length - 1} more)` : shortest;
}

export const list = command({
  name: 'list',
  aliases: ['ls'],
  usage: '[<remote>:] [<filter>...]',
  short: 'List images',
  long: `List images

A filter is <key>=<value> for an image property, or any part of a fingerprint or
alias.

Default column layout: lfpdatsu

Columns (-c):
    l - Shortest alias, and the number of other aliases
    L - All aliases, one per line
    f - Fingerprint (short)
    F - Fingerprint (long)
    p - Whether the image is public
    d - Description
    e - Project
    a - Architecture
    s - Size
    u - Upload date
    t - Type`,
  arity: [0, -1],
  flags: {
    columns: columnsFlag(DEFAULT_COLUMNS),
    format: formatFlag(),
    'all-projects': boolFlag('Display images from all projects'),
  },
  check: (flags) => checkListFormat(flags.format),
  async run({ cli, args, flags }) {
    const { remote, name } = cli.config.parseRemote(args[0] ?? '');
    const client = await cli.imageServer(remote);
    const filters = [...(name === '' ? [] : [name]), ...args.slice(1)];
    const wanted = flags['all-projects'] && flags.columns === DEFAULT_COLUMNS ? `e${DEFAULT_COLUMNS}` : flags.columns;
    const columns = parseColumns(COLUMNS, wanted);
    const { images, rest } = await fetchImages(client, filters, flags['all-projects']);
    const shown = images.filter((image) => rest.every((filter) => matches(filter, image)));
    printListing(flags.format, {
      header: columns.map((column) => column.name),
      rows: rowsOf(columns, shown).sort(byColumns),
      raw: shown,
      type: '[]Image',
    });
  },
});

interface Fetched {
  readonly images: Image[];
  /** Filters the server did not apply. */
  readonly rest: readonly string[];
}

async function fetchImages(client: IncusClient, filters: readonly string[], allProjects: boolean): Promise<Fetched> {
  const { server, client: rest } = splitFilters(filters, new Set(fieldsOf('Image').map((field) => field.name)));
  const fetch = async (filter: string): Promise<Image[]> => {
    const query = { recursion: 1, filter: filter || undefined, 'all-projects': allProjects ? 'true' : undefined };
    return (await client.get<Image[]>('/1.0/images', { query })).value;
  };
  try {
    return { images: await fetch(serverFilter(server)), rest };
  } catch (error) {
    if (server.length === 0) throw error;
    return { images: await fetch(''), rest: filters }; // a server that cannot filter
  }
}

function matches(filter: string, image: Image): boolean {
  const at = filter.indexOf('=');
  if (at < 0) return image.fingerprint.includes(filter) || aliasesOf(image).some((alias) => alias.includes(filter));
  const [key, value] = [filter.slice(0, at), filter.slice(at + 1)];
  const expression = pattern(value);
  for (const [property, text] of Object.entries(image.properties ?? {})) {
    if (abbreviates(key, property) && (expression === undefined ? text === value : expression.test(text))) return true;
  }
  const field = (image as unknown as Record<string, unknown>)[key];
  return field !== undefined && String(field) === value;
}
