import { path } from '@incus/client/incus-client.js';
import { command } from '../../cli/command.js';
import { textFlag } from '../../cli/flags.js';
import { exportBackup, importBackup, overwriteFlag, requireReadable } from '../transfer/backup-file.js';
import { BUCKET } from './bucket-kind.js';
import { locate } from '../objects/kind.js';

const target = textFlag('Cluster member name');

const EXTENSIONS: Readonly<Record<string, string>> = {
  bzip2: '.tar.bz2',
  lz4: '.tar.lz4',
  lzma: '.tar.lzma',
  none: '.tar',
  squashfs: '.squashfs',
  xz: '.tar.xz',
  zstd: '.tar.zst',
};

export const exportBucket = command({
  name: 'export',
  usage: `${BUCKET.usage} [<path>]`,
  short: 'Export storage bucket',
  long: 'Export storage buckets as tarball.',
  example: `incus storage bucket export default b1
    Saves bucket b1 of the default pool as b1.tar.gz.`,
  arity: [2, 3],
  flags: { compression: textFlag('Define a compression algorithm: for backup or none'), force: overwriteFlag, target },
  async run({ cli, args, flags }) {
    const { client, url } = await locate(BUCKET, cli, args, flags.target);
    await client.requireExtension('storage_bucket_backup');
    const file = args[2] ?? `${args[1]}${EXTENSIONS[flags.compression.split(' ')[0] ?? ''] ?? '.tar.gz'}`;
    await exportBackup({
      client,
      url: `${url}/backups`,
      options: { compression_algorithm: flags.compression },
      file,
      mayOverwrite: flags.force,
      quiet: cli.quiet,
      preparing: 'Backing up storage bucket',
      exporting: 'Exporting backup of storage bucket',
      createFailed: 'Failed to create backup',
      fetchFailed: 'Failed to fetch storage bucket backup',
    });
  },
});

export const importBucket = command({
  name: 'import',
  usage: '[<remote>:]<pool> <backup file> [<bucket>]',
  short: 'Import storage bucket',
  long: 'Import backups of storage buckets.',
  example: `incus storage bucket import default backup0.tar.gz
    Create a bucket from backup0.tar.gz.`,
  arity: [2, 3],
  flags: { target },
  async run({ cli, args, flags }) {
    const { client: server, name: pool } = await cli.resource(args[0]!);
    if (pool === '') throw new Error('Missing pool name');
    const client = flags.target === '' ? server : server.useTarget(flags.target);
    const file = args[1]!;
    requireReadable(file);
    await client.requireExtension('storage_bucket_backup');
    const url = path`/1.0/storage-pools/${pool}/buckets`;
    await importBackup({ client, url, file, headers: { 'X-Incus-name': args[2] ?? '' }, quiet: cli.quiet, importing: 'Importing bucket' });
  },
});
