import { closeSync, existsSync, openSync, readSync, renameSync } from 'node:fs';
import { path } from '@incus/client/incus-client.js';
import { command } from '../../cli/command.js';
import { boolFlag, textFlag } from '../../cli/flags.js';
import { quoted } from '../../output/go-text.js';
import { exportBackup, overwriteFlag } from '../transfer/backup-file.js';
import { requireFreeTarget } from '../transfer/save-reply.js';

export const exportInstance = command({
  name: 'export',
  usage: '[<remote>:]<instance> [target] [--instance-only] [--optimized-storage]',
  short: 'Export instance backups',
  long: 'Export instances as backup tarballs.',
  example: 'incus export u1 backup0.tar.gz\n    Download a backup tarball of the u1 instance.',
  arity: [1, 2],
  flags: {
    'instance-only': boolFlag('Whether or not to only backup the instance (without snapshots)'),
    'optimized-storage': boolFlag('Use storage driver optimized format (can only be restored on a similar pool)'),
    'root-only': boolFlag('Leave out the dependent volumes'),
    force: overwriteFlag,
    compression: textFlag('Compression algorithm to use (none for uncompressed)'),
  },
  async run({ cli, args, flags }) {
    const { client, name } = await cli.resource(args[0]!);
    const file = args[1] ?? `${name}.backup`;
    // The server chooses the compression, and with it the name. This is its default.
    if (args[1] === undefined && flags.compression === '') requireFreeTarget(`${name}.tar.gz`, flags.force);
    await exportBackup({
      client,
      url: path`/1.0/instances/${name}/backups`,
      options: {
        instance_only: flags['instance-only'],
        ...(flags['root-only'] ? { root_only: true } : {}),
        optimized_storage: flags['optimized-storage'],
        compression_algorithm: flags.compression,
      },
      file,
      mayOverwrite: flags.force,
      quiet: cli.quiet,
      preparing: 'Backing up instance',
      exporting: 'Exporting the backup',
      createFailed: 'Create instance backup',
      fetchFailed: 'Fetch instance backup file',
    });
    if (args[1] !== undefined) return;
    const named = name + archiveExtension(file);
    if (!flags.force && existsSync(named))
      throw new Error(
        `Target path ${quoted(named)} already exists. The new export is in ${quoted(file)}. Rename it, or use --force next time`,
      );
    renameSync(file, named);
  },
});

/** First bytes of each kind of archive, longest names first where they share a start. */
const MAGIC: readonly (readonly [extension: string, offset: number, bytes: string])[] = [
  ['.tar.bz2', 0, 'BZh'],
  ['.tar.gz', 0, '\x1f\x8b'],
  ['.tar.xz', 1, '7zXZ'],
  ['.tar.lzma', 0, '\x5d\x00'],
  ['.tar.zst', 0, '\x28\xb5\x2f\xfd'],
  ['.squashfs', 0, 'hsqs'],
  ['.qcow2', 0, 'QFI\xfb'],
  ['.tar', 257, 'ustar'],
];

/** What the file turned out to be. */
function archiveExtension(file: string): string {
  const head = Buffer.alloc(262);
  const fd = openSync(file, 'r');
  try {
    readSync(fd, head, 0, head.length, 0);
  } finally {
    closeSync(fd);
  }
  const found = MAGIC.find(([, offset, bytes]) => head.toString('latin1', offset, offset + bytes.length) === bytes);
  if (found === undefined) throw new Error('Unsupported compression');
  return found[0];
}
