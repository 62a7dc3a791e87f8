import type { StorageVolume, StorageVolumeState } from '@incus/api/storage/storage-volume.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { path } from '@incus/client/incus-client.js';
import { command } from '../../cli/command.js';
import { boolFlag, columnsFlag, formatFlag } from '../../cli/flags.js';
import type { Column } from '../../output/columns.js';
import { parseColumns, rowsOf } from '../../output/columns.js';
import { byNameAndType } from '../../output/natural-sort.js';
import { checkListFormat, printListing } from '../../output/render.js';
import { binarySize } from '../../output/sizes.js';
import { FILTER_HELP, filtered } from '../objects/filters.js';
import { volumeUrlOf } from './volume-name.js';

interface Row {
  readonly volume: StorageVolume;
  readonly state: StorageVolumeState | undefined;
}

const DEFAULT_COLUMNS = 'etndcuL';
const isSnapshot = (volume: StorageVolume): boolean => volume.name.includes('/');
const USAGE: Column<Row> = { name: 'USAGE', show: ({ state }) => (state?.usage ? binarySize(state.usage.used ?? 0) : '') };
const COLUMNS: Readonly<Record<string, Column<Row>>> = {
  t: { name: 'TYPE', show: ({ volume }) => (isSnapshot(volume) ? `${volume.type} (snapshot)` : volume.type) },
  n: { name: 'NAME', show: ({ volume }) => volume.name },
  d: { name: 'DESCRIPTION', show: ({ volume }) => volume.description },
  c: { name: 'CONTENT-TYPE', show: ({ volume }) => volume.content_type || 'filesystem' },
  u: { name: 'USED BY', show: ({ volume }) => String((volume.used_by ?? []).length) },
  U: USAGE,
};
const PROJECT: Column<Row> = { name: 'PROJECT', show: ({ volume }) => volume.project };
const LOCATION: Column<Row> = { name: 'LOCATION', show: ({ volume }) => volume.location };

export const list = command({
  name: 'list',
  aliases: ['ls'],
  usage: '[<remote>:]<pool> [<filter>...]',
  short: 'List storage volumes',
  long: `List storage volumes

${FILTER_HELP}

Default column layout: etndcuL

Columns (-c):
    c - Content type (filesystem or block)
    d - Description
    e - Project name, with --all-projects
    L - Location of the volume (e.g. its cluster member), in clusters
    n - Name
    t - Type of volume (custom, image, container or virtual-machine)
    u - Number of references (used by)
    U - Current disk usage`,
  arity: [1, -1],
  flags: { columns: columnsFlag(DEFAULT_COLUMNS), 'all-projects': boolFlag('All projects'), format: formatFlag() },
  check: (flags) => checkListFormat(flags.format),
  async run({ cli, args, flags }) {
    const { client, name: pool } = await cli.resource(args[0]!);
    if (pool === '') throw new Error('Missing pool name');
    const everywhere = flags['all-projects'];
    const query = { recursion: 1, 'all-projects': everywhere ? 'true' : undefined };
    const { value: all } = await client.get<StorageVolume[]>(path`/1.0/storage-pools/${pool}/volumes`, { query });
    const value = filtered(all, args.slice(1), 'StorageVolume');
    const columns = chooseColumns(flags.columns, everywhere, await client.isClustered());
    const rows: Row[] = [];
    for (const volume of value) rows.push({ volume, state: columns.includes(USAGE) ? await stateOf(client, pool, volume) : undefined });
    const cells = rowsOf(columns, rows);
    printListing(flags.format, {
      header: columns.map((column) => column.name),
      rows: columns.length >= 2 ? cells.sort(byNameAndType) : cells,
      raw: value,
      type: '[]StorageVolume',
    });
  },
});

async function stateOf(client: IncusClient, pool: string, volume: StorageVolume): Promise<StorageVolumeState | undefined> {
  if (isSnapshot(volume) || volume.type === 'image') return undefined;
  // With --all-projects, and in a cluster, the name alone does not identify the volume.
  const inProject = client.useProject(volume.project || client.project);
  const owner = volume.location && (await client.isClustered()) ? inProject.useTarget(volume.location) : inProject;
  return (await owner.get<StorageVolumeState>(`${volumeUrlOf(pool, volume.type, volume.name)}/state`)).value;
}

/** Columns that would say the same of every volume are left out. */
function chooseColumns(text: string, everywhere: boolean, clustered: boolean): Column<Row>[] {
  let wanted = text;
  if (!clustered) {
    if (wanted !== DEFAULT_COLUMNS && wanted.includes('L')) throw new Error("Can't specify column L when not clustered");
    wanted = wanted.replaceAll('L', '');
  }
  if (!everywhere) wanted = wanted.replaceAll('e', '');
  return parseColumns({ ...COLUMNS, ...(clustered ? { L: LOCATION } : {}), ...(everywhere ? { e: PROJECT } : {}) }, wanted);
}
