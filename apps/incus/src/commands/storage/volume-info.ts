import type { StorageVolumeBackup, StorageVolumeSnapshot, StorageVolumeState } from '@incus/api/storage/storage-volume.js';
import { path } from '@incus/client/incus-client.js';
import { command } from '../../cli/command.js';
import { textFlag } from '../../cli/flags.js';
import { yesNo } from '../../output/columns.js';
import { isZeroTime, localDate, localDateOrEmpty } from '../../output/dates.js';
import { byColumns } from '../../output/natural-sort.js';
import { binarySize } from '../../output/sizes.js';
import { print } from '../../output/stdio.js';
import { boxTable } from '../../output/table.js';
import { getVolume } from './volume-config.js';
import type { LocatedVolume } from './volume-name.js';
import { locateVolume, TYPE_HELP } from './volume-name.js';

export const info = command({
  name: 'info',
  usage: '[<remote>:]<pool> [<type>/]<volume>',
  short: 'Show storage volume state information',
  long: `Show storage volume state information

${TYPE_HELP}`,
  example: `incus storage volume info default foo
    Shows the state of a custom volume "foo" in pool "default"

incus storage volume info default virtual-machine/v1
    Shows the state of virtual machine "v1" in pool "default"`,
  arity: [2, 2],
  flags: { target: textFlag('Cluster member name') },
  async run({ cli, args, flags }) {
    const { name } = cli.config.parseRemote(args[0]!);
    if (name === '') throw new Error('Missing storage pool name');
    const located = await locateVolume(cli, args, flags.target);
    if (located.snapshot !== undefined || located.type === 'image') throw new Error('Only instance or custom volumes are supported');
    print((await describe(located)) + (await snapshotsText(located)) + (await backupsText(located)));
  },
});

async function describe(located: LocatedVolume): Promise<string> {
  const { client, url } = located;
  const { value: volume } = await getVolume(located);
  const usage = await client.get<StorageVolumeState>(`${url}/state`).then(
    ({ value }) => value.usage,
    () => null, // not every driver can tell
  );
  const lines = [`Name: ${volume.name}`];
  if (volume.description !== '') lines.push(`Description: ${volume.description}`);
  lines.push(`Type: ${volume.type || 'custom'}`, `Content type: ${volume.content_type || 'filesystem'}`);
  if (volume.location !== '' && (await client.isClustered())) lines.push(`Location: ${volume.location}`);
  if (usage) {
    lines.push(`Usage: ${binarySize(usage.used ?? 0)}`);
    if (usage.total > 0) lines.push(`Total: ${binarySize(usage.total)}`);
  }
  if (!isZeroTime(volume.created_at)) lines.push(`Created: ${localDate(volume.created_at)}`);
  return `${lines.join('\n')}\n`;
}

async function snapshotsText({ client, url }: LocatedVolume): Promise<string> {
  const { value } = await client.get<StorageVolumeSnapshot[]>(`${url}/snapshots`, { query: { recursion: 1 } });
  if (value.length === 0) return '';
  const rows = value.map((it) => [it.name.split('/').pop()!, it.description, it.expires_at ? localDate(it.expires_at) : ' ']);
  return `\nSnapshots:\n${boxTable(['Name', 'Description', 'Expires at'], rows.sort(byColumns))}`;
}

async function backupsText({ client, pool, type, volume }: LocatedVolume): Promise<string> {
  if (type !== 'custom' || !(await client.hasExtension('custom_volume_backup'))) return '';
  const url = path`/1.0/storage-pools/${pool}/volumes/custom/${volume}/backups`;
  const { value } = await client.get<StorageVolumeBackup[]>(url, { query: { recursion: 1 } });
  if (value.length === 0) return '';
  const rows = value.map((it) => [
    it.name,
    localDateOrEmpty(it.created_at) || ' ',
    localDateOrEmpty(it.expires_at) || ' ',
    yesNo(it.volume_only),
    yesNo(it.optimized_storage),
  ]);
  return `\nBackups:\n${boxTable(['Name', 'Taken at', 'Expires at', 'Volume Only', 'Optimized Storage'], rows)}`;
}
