import { createHash } from 'node:crypto';
import { createReadStream, existsSync, mkdtempSync, renameSync, rmSync, statSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { plainFileName } from '@incus/client/file-name.js';
import type { DownloadedImage } from '@incus/client/image-transfer.js';
import { downloadImage } from '@incus/client/image-transfer.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { command } from '../../cli/command.js';
import { boolFlag } from '../../cli/flags.js';
import { splitOnce } from '../../input/key-values.js';
import { Progress } from '../../output/progress.js';
import { printRaw } from '../../output/stdio.js';
import { transferProgress } from '../../output/transfer-progress.js';
import { overwriteFlag } from '../transfer/backup-file.js';
import { isStandardOutput, requireFreeTarget } from '../transfer/save-reply.js';
import { resolveAlias } from './reference.js';

const ARCHIVE_EXTENSIONS = ['.tar', '.tar.gz', '.tar.xz', '.tar.zst', '.tar.bz2', '.squashfs'];

const isDirectory = (path: string): boolean => statSync(path, { throwIfNoEntry: false })?.isDirectory() ?? false;

export const exportImage = command({
  name: 'export',
  usage: '[<remote>:]<image> [<target>]',
  short: 'Export and download images',
  long: `Export and download images

By default, files are written to the working directory. The target "-" is standard output, for images that are a single file.`,
  arity: [1, 2],
  flags: { vm: boolFlag('Query virtual machine images'), force: overwriteFlag },
  async run({ cli, args, flags }) {
    const { remote, name } = cli.config.parseRemote(args[0]!);
    const client = await cli.imageServer(remote);
    const fingerprint = await resolveAlias(client, name, flags.vm ? 'virtual-machine' : '');
    const target = args[1] ?? '.';
    if (isStandardOutput(target)) return toStandardOutput(client, fingerprint);
    // The server chose the target of the alias.
    const fileName = /^[0-9a-f]+$/.test(fingerprint) ? fingerprint : `image-${process.pid}`;
    const file = isDirectory(target) ? join(target, fileName) : target;
    if (!flags.force) await refuseOtherImage(file, fingerprint);
    const progress = new Progress(cli.quiet, (state) => `Exporting the image: ${state}`);
    const folder = mkdtempSync(join(dirname(file), '.incus-partial-'));
    try {
      const partial = join(folder, 'image');
      const image = await download(client, fingerprint, partial, progress);
      const parts = namesOf(image, file, target).map((to, index) => ({ from: index === 0 ? partial : `${partial}.root`, to }));
      for (const { from, to } of parts)
        if (existsSync(to)) requireFreeTarget(to, flags.force || (await hashOf([to])) === (await hashOf([from])));
      for (const { from, to } of parts) renameSync(from, to);
    } catch (error) {
      progress.done();
      throw error;
    } finally {
      rmSync(folder, { recursive: true, force: true });
    }
    progress.done('Image exported successfully!');
  },
});

/** By way of a temporary file, so that only an image with the right fingerprint is written. */
async function toStandardOutput(client: IncusClient, fingerprint: string): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), 'incus_image_'));
  const file = join(directory, 'image');
  let archive: FileHandle;
  try {
    const { rootfs } = await download(client, fingerprint, file, new Progress(true));
    if (rootfs !== undefined) throw new Error('The image has two files and cannot be written to standard output. Export it to a directory');
    archive = await open(file);
  } finally {
    rmSync(directory, { recursive: true, force: true });
  }
  for await (const chunk of archive.createReadStream()) printRaw(chunk as Buffer);
}

/** Into `file` and `file.root`; the latter is gone again when the image turns out to be unified. */
async function download(client: IncusClient, fingerprint: string, file: string, progress: Progress): Promise<DownloadedImage> {
  const metadata = await open(file, 'w+', 0o600);
  try {
    const rootfs = await open(`${file}.root`, 'w+', 0o600);
    try {
      const image = await downloadImage(client, fingerprint, { metadata, rootfs }, transferProgress(progress));
      if (image.rootfs === undefined) rmSync(`${file}.root`);
      return image;
    } finally {
      await rootfs.close();
    }
  } finally {
    await metadata.close();
  }
}

/** In a directory files have the server's names; a file the user named gets at most the server's extension. */
function namesOf({ metadata, rootfs }: DownloadedImage, file: string, target: string): string[] {
  const inTarget = (name: string, fallback: string): string =>
    name !== '' && isDirectory(target) ? join(target, plainFileName(name)) : fallback;
  if (rootfs !== undefined) return [inTarget(metadata.name, file), inTarget(rootfs.name, `${file}.root`)];
  if (isDirectory(target) || metadata.name === '') return [inTarget(metadata.name, file)];
  return [`${file}.${splitOnce(plainFileName(metadata.name), '.')[1]}`];
}

/** Before the download, for the names that it is likely to get. An earlier export of the same image has nothing to lose. */
async function refuseOtherImage(file: string, fingerprint: string): Promise<void> {
  const exports = [[file, `${file}.root`], ...ARCHIVE_EXTENSIONS.map((extension) => [file + extension])];
  for (const parts of exports.filter((names) => names.every((name) => existsSync(name))))
    requireFreeTarget(parts[0]!, (await hashOf(parts)).startsWith(fingerprint));
}

async function hashOf(files: readonly string[]): Promise<string> {
  const hash = createHash('sha256');
  for (const file of files) for await (const chunk of createReadStream(file)) hash.update(chunk as Buffer);
  return hash.digest('hex');
}
