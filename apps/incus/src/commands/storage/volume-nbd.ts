import type { StorageVolumeBitmap } from '@incus/api/instances/bitmap.js';
import { type IncusClient, path } from '@incus/client/incus-client.js';
import type { Cli } from '../../cli/cli.js';
import { command, group } from '../../cli/command.js';
import { boolFlag, columnsFlag, type FlagValues, formatFlag, intFlag, textFlag } from '../../cli/flags.js';
import { type Column, yesNo } from '../../output/columns.js';
import { checkListFormat, yamlOf } from '../../output/render.js';
import { print, printLine } from '../../output/stdio.js';
import { printObjects } from '../objects/listing.js';
import { type LocatedVolume, locateVolume } from './volume-name.js';

const VOLUME = '[<remote>:]<pool> [<type>/]<volume>';
const target = textFlag('Cluster member name');

export const addressFlag = textFlag('Path of a socket, or address:port, to listen on (default: a private socket)');

export const BITMAP_FLAGS = {
  granularity: intFlag('Granularity: bytes of the disk per bit'),
  persistent: boolFlag('Store the bitmap in the disk image'),
  disabled: boolFlag('Do not record writes'),
};

/** @param url Of a volume or an instance. */
export async function createBitmap(client: IncusClient, url: string, name: string, flags: FlagValues<typeof BITMAP_FLAGS>): Promise<void> {
  await client.post(`${url}/bitmaps`, { name, granularity: flags.granularity, persistent: flags.persistent, disabled: flags.disabled });
}

async function locate(cli: Cli, args: readonly string[], member: string): Promise<LocatedVolume> {
  const located = await locateVolume(cli, args, member);
  if (located.snapshot !== undefined) throw new Error('Snapshots have no NBD access and no dirty bitmaps');
  await located.client.requireExtension('storage_volume_nbd');
  return located;
}

export const nbd = command({
  name: 'nbd',
  usage: VOLUME,
  short: 'NBD access to a block storage volume',
  long: 'Serve a block volume to one NBD client, and exit when the client disconnects',
  arity: [2, 2],
  flags: { address: addressFlag, writable: boolFlag('Allow writes; the volume must not be in use by a running instance'), target },
  async run({ cli, args, flags }) {
    const { client, url } = await locate(cli, args, flags.target);
    await client.get(url);
    const { serveOneClient } = await import('../transfer/nbd-listener.js');
    await serveOneClient(flags.address, client, `${url}/nbd${flags.writable ? '?writable=1' : ''}`);
  },
});

const create = command({
  name: 'create',
  aliases: ['add'],
  usage: `${VOLUME} <bitmap>`,
  short: 'Create a dirty bitmap',
  arity: [3, 3],
  flags: { ...BITMAP_FLAGS, target },
  async run({ cli, args, flags }) {
    const { client, url } = await locate(cli, args, flags.target);
    await createBitmap(client, url, args[2]!, flags);
  },
});

const remove = command({
  name: 'delete',
  aliases: ['rm', 'remove'],
  usage: `${VOLUME} <bitmap>`,
  short: 'Delete a dirty bitmap',
  arity: [3, 3],
  flags: { target },
  async run({ cli, args, flags }) {
    const { client, url, volume } = await locate(cli, args, flags.target);
    await client.delete(url + path`/bitmaps/${args[2]!}`);
    if (!cli.quiet) printLine(`Bitmap ${args[2]!} deleted from volume ${volume}`);
  },
});

const COLUMNS: Readonly<Record<string, Column<StorageVolumeBitmap>>> = {
  n: { name: 'NAME', show: (it) => it.name },
  c: { name: 'DIRTY BYTES', show: (it) => String(it.count) },
  g: { name: 'GRANULARITY', show: (it) => String(it.granularity) },
  r: { name: 'RECORDING', show: (it) => yesNo(it.recording) },
  b: { name: 'BUSY', show: (it) => yesNo(it.busy) },
  p: { name: 'PERSISTENT', show: (it) => yesNo(it.persistent) },
  i: { name: 'INCONSISTENT', show: (it) => yesNo(it.inconsistent) },
};

const list = command({
  name: 'list',
  aliases: ['ls'],
  usage: VOLUME,
  short: 'List dirty bitmaps',
  long: `List dirty bitmaps

Columns (-c):
    n - Name
    c - Dirty bytes
    g - Granularity
    r - Recording
    b - Busy
    p - Persistent
    i - Inconsistent`,
  arity: [2, 2],
  flags: { columns: columnsFlag('ncgrbpi'), format: formatFlag(), target },
  check: (flags) => checkListFormat(flags.format),
  async run({ cli, args, flags }) {
    const { client, url } = await locate(cli, args, flags.target);
    const { value: items } = await client.get<StorageVolumeBitmap[]>(`${url}/bitmaps`, { query: { recursion: 1 } });
    printObjects({ ...flags, known: COLUMNS, items, type: '[]StorageVolumeBitmap' });
  },
});

const show = command({
  name: 'show',
  usage: `${VOLUME} <bitmap>`,
  short: 'Show a dirty bitmap',
  arity: [3, 3],
  flags: { target },
  async run({ cli, args, flags }) {
    const { client, url } = await locate(cli, args, flags.target);
    print(yamlOf((await client.get(url + path`/bitmaps/${args[2]!}`)).value, 'StorageVolumeBitmap'));
  },
});

export const bitmap = group({ name: 'bitmap', short: 'Manage storage volume dirty bitmaps', commands: [create, remove, list, show] });
