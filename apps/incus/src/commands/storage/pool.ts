import type { ResourcesStoragePool } from '@incus/api/host/resources.js';
import type { StoragePool } from '@incus/api/storage/storage-pool.js';
import { path } from '@incus/client/incus-client.js';
import { command } from '../../cli/command.js';
import { boolFlag, columnsFlag, formatFlag, textFlag } from '../../cli/flags.js';
import type { Column } from '../../output/columns.js';
import { byBytes, quoted } from '../../output/go-text.js';
import { checkListFormat, yamlOf } from '../../output/render.js';
import { binarySize } from '../../output/sizes.js';
import { print } from '../../output/stdio.js';
import { serverOf } from '../config/subject.js';
import { printObjects } from '../objects/listing.js';
import { FILTER_HELP, filtered, remoteAndFilters } from '../objects/filters.js';

const target = textFlag('Cluster member name');
const USAGE = '[<remote>:]<pool>';

export const show = command({
  name: 'show',
  usage: USAGE,
  short: 'Show storage pool configurations and resources',
  arity: [1, 1],
  flags: { resources: boolFlag('Show the resources available to the storage pool'), target },
  async run({ cli, args, flags }) {
    const { client, name } = await cli.resource(args[0]!);
    if (name === '') throw new Error('Missing pool name');
    const member = flags.target === '' ? client : client.useTarget(flags.target);
    if (flags.resources) {
      const { value } = await member.get<ResourcesStoragePool>(path`/1.0/storage-pools/${name}/resources`);
      return print(yamlOf(value, 'ResourcesStoragePool'));
    }
    const { value } = await member.get<StoragePool>(path`/1.0/storage-pools/${name}`);
    value.used_by?.sort(byBytes);
    print(yamlOf(value, 'StoragePool'));
  },
});

export const info = command({
  name: 'info',
  usage: USAGE,
  short: 'Show useful information about storage pools',
  arity: [1, 1],
  flags: { bytes: boolFlag('Show the used and free space in bytes'), target },
  async run({ cli, args, flags }) {
    const { client, name } = await cli.resource(args[0]!);
    if (name === '') throw new Error('Missing pool name');
    const member = await serverOf(client, flags.target);
    const { value: pool } = await member.get<StoragePool>(path`/1.0/storage-pools/${name}`);
    const { value: resources } = await member.get<ResourcesStoragePool>(path`/1.0/storage-pools/${name}/resources`);
    const amount = (bytes: number | undefined): string => (flags.bytes ? String(bytes ?? 0) : binarySize(bytes ?? 0));
    const facts = {
      name: pool.name,
      driver: pool.driver,
      description: pool.description,
      'total space': amount(resources.space?.total),
      'space used': amount(resources.space?.used),
    };
    print(yamlOf({ info: facts }, '{}{}s'));
    print(yamlOf({ 'used by': usersByType(pool.used_by ?? []) }, '{}{}[]s'));
  },
});

/** Who uses the pool, from the links to them. Snapshots are not listed: what they are of is. */
function usersByType(links: readonly string[]): Record<string, string[]> {
  const users: Record<string, string[]> = {};
  for (const link of links) {
    const url = new URL(link, 'http://unix.socket');
    const fields = decodeURIComponent(url.pathname)
      .replace(/^\/1\.0\//, '')
      .split('/');
    if (fields.at(-2) === 'snapshots') continue;
    const [type, name] = entityOf(fields, decodeURIComponent(url.pathname));
    const remarks = (['project', 'target'] as const).flatMap((key) => {
      const value = url.searchParams.get(key);
      return value ? [`${key === 'target' ? 'location' : key} ${quoted(value)}`] : [];
    });
    (users[type] ??= []).push(remarks.length === 0 ? name : `${name} (${remarks.join(', ')})`);
  }
  return users;
}

function entityOf(fields: readonly string[], whole: string): [type: string, name: string] {
  if (fields.length < 2) return ['unrecognized', whole];
  if (fields[0] !== 'storage-pools' || fields.length < 4) return [fields[0]!, fields[1]!];
  const type = fields[2]!;
  return [type, type === 'volumes' && fields.length > 4 ? fields[4]! : fields[3]!];
}

const DEFAULT_COLUMNS = 'nDdus';
const COLUMNS: Readonly<Record<string, Column<StoragePool>>> = {
  n: { name: 'NAME', show: (it) => it.name },
  D: { name: 'DRIVER', show: (it) => it.driver },
  d: { name: 'DESCRIPTION', show: (it) => it.description },
  S: { name: 'SOURCE', show: (it) => it.config?.['source'] ?? '' },
  u: { name: 'USED BY', show: (it) => String((it.used_by ?? []).length) },
  s: { name: 'STATE', show: (it) => it.status.toUpperCase() },
};

export const list = command({
  name: 'list',
  aliases: ['ls'],
  usage: '[<remote>:] [<filter>...]',
  short: 'List available storage pools',
  long: `List available storage pools

${FILTER_HELP}

Default column layout: nDdus

Columns (-c):
  n - Name
  D - Driver
  d - Description
  S - Source
  u - used by
  s - state`,
  arity: [0, -1],
  flags: { columns: columnsFlag(DEFAULT_COLUMNS), format: formatFlag() },
  check: (flags) => checkListFormat(flags.format),
  async run({ cli, args, flags }) {
    const { remote, filters } = remoteAndFilters(cli.config, args);
    const client = await cli.server(remote);
    const { value: all } = await client.get<StoragePool[] | null>('/1.0/storage-pools', { query: { recursion: 1 } });
    const value = filtered(all, filters, 'StoragePool');
    printObjects({ format: flags.format, columns: flags.columns, known: COLUMNS, items: value, type: '[]StoragePool' });
  },
});
