import type { StorageVolume } from '@incus/api/storage/storage-volume.js';
import { type IncusClient, path } from '@incus/client/incus-client.js';
import { command } from '../../cli/command.js';
import { boolFlag, textFlag } from '../../cli/flags.js';
import { exportBackup, importBackup, overwriteFlag, requireReadable } from '../transfer/backup-file.js';
import { parseVolume, volumeUrlOf } from './volume-name.js';

const target = textFlag('Cluster member name');

export const exportVolume = command({
  name: 'export',
  usage: '[<remote>:]<pool> <volume> [<path>]',
  short: 'Export custom storage volume',
  arity: [2, 3],
  flags: {
    'volume-only': boolFlag('Export the volume without its snapshots'),
    'optimized-storage': boolFlag('Use storage driver optimized format (can only be restored on a similar pool)'),
    compression: textFlag('Define a compression algorithm: for backup or none'),
    force: overwriteFlag,
    target,
  },
  async run({ cli, args, flags }) {
    const { client: server, name: pool } = await cli.resource(args[0]!);
    const client = flags.target === '' ? server : server.useTarget(flags.target);
    const { type, name } = parseVolume(args[1]!);
    if (type !== 'custom') throw new Error('Only "custom" volumes can be exported');
    await client.requireExtension('custom_volume_backup');
    const url = path`/1.0/storage-pools/${pool}/volumes/custom/${name}/backups`;
    const options = {
      volume_only: flags['volume-only'],
      optimized_storage: flags['optimized-storage'],
      compression_algorithm: flags.compression,
    };
    const file = args[2] ?? (await usualFile(client, pool, name));
    await exportBackup({
      client,
      url,
      options,
      file,
      mayOverwrite: flags.force,
      quiet: cli.quiet,
      preparing: 'Backing up storage volume',
      exporting: 'Exporting the backup',
      createFailed: 'Failed to create storage volume backup',
      fetchFailed: 'Failed to fetch storage volume backup file',
    });
  },
});

/** The export of an ISO volume is the ISO itself. */
async function usualFile(client: IncusClient, pool: string, name: string): Promise<string> {
  const volume = (await client.hasExtension('backup_iso')) ? await client.get<StorageVolume>(volumeUrlOf(pool, 'custom', name)) : undefined;
  return volume?.value.content_type === 'iso' ? `${name}.iso` : 'backup.tar.gz';
}

/** The server recognises disks by their content, but a raw one need not have any signature. */
function typeOfName(file: string): string {
  if (/\.iso$/i.test(file)) return 'iso';
  return /\.(raw|img)(\.(gz|xz|bz2|zst|lz4|lzma))?$/i.test(file) ? 'disk' : 'backup';
}

export const importVolume = command({
  name: 'import',
  usage: '[<remote>:]<pool> <backup file> [<volume name>]',
  short: 'Import custom storage volumes',
  example: `incus storage volume import default backup0.tar.gz
    Create a new custom volume using backup0.tar.gz as the source

incus storage volume import default some-installer.iso installer --type=iso
    Create a new custom volume storing some-installer.iso for use as a CD-ROM image

incus storage volume import default data.vmdk data
    Create a new block volume from a disk (qcow2, raw, vmdk, vdi, vhd or vhdx)`,
  arity: [2, 3],
  flags: { target, type: textFlag('Import type: backup, iso or disk (default: by name and content)', { short: 't' }) },
  async run({ cli, args, flags }) {
    const { client: server, name: pool } = await cli.resource(args[0]!);
    const client = flags.target === '' ? server : server.useTarget(flags.target);
    const file = args[1]!;
    requireReadable(file);
    const name = args[2] ?? '';
    if (flags.type !== '' && !['backup', 'iso', 'disk'].includes(flags.type)) throw new Error('Import type needs to be "backup" or "iso"');
    const type = flags.type || typeOfName(file);
    if (type === 'iso' && name === '') throw new Error('Importing ISO images requires a volume name to be set');
    await client.requireExtension(type === 'iso' ? 'custom_volume_iso' : 'custom_volume_backup');
    const url = path`/1.0/storage-pools/${pool}/volumes/custom`;
    const headers = { 'X-Incus-name': name, 'X-Incus-type': type === 'backup' ? '' : type };
    await importBackup({ client, url, file, headers, quiet: cli.quiet, importing: 'Importing custom volume' });
  },
});
