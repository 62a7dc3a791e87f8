import { mkdtempSync, renameSync, rmSync, statSync } from 'node:fs';
import { type FileHandle, open } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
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
import { isStandardOutput } from '../transfer/save-reply.js';
import { resolveAlias } from './reference.js';

const isDirectory = (path: string): boolean => statSync(path, { throwIfNoEntry: false })?.isDirectory() ?? false;

export const exportImage = command({
  name: 'export',
  usage: '[<remote>:]<image> [<target>]',
  short: 'Export and download images',
  long: `Export and download images

By default, files are written to the working directory. The target "-" is standard output, for images that are a single file.`,
  arity: [1, 2],
  flags: { vm: boolFlag('Query virtual machine images') },
  async run({ cli, args, flags }) {
    const { remote, name } = cli.config.parseRemote(args[0]!);
    const client = await cli.imageServer(remote);
    const fingerprint = await resolveAlias(client, name, flags.vm ? 'virtual-machine' : '');
    const target = args[1] ?? '.';
    if (isStandardOutput(target)) return toStandardOutput(client, fingerprint);
    // The server chose the target of the alias.
    const fileName = /^[0-9a-f]+$/.test(fingerprint) ? fingerprint : `image-${process.pid}`;
    const file = args[1] !== undefined && !isDirectory(args[1]) ? args[1] : join(target, fileName);
    const progress = new Progress(cli.quiet, (state) => `Exporting the image: ${state}`);
    try {
      const image = await download(client, fingerprint, file, progress);
      giveNames(image, file, target, args[1] !== undefined);
    } catch (error) {
      rmSync(file, { force: true });
      rmSync(`${file}.root`, { force: true });
      progress.done();
      throw error;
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
function giveNames(image: DownloadedImage, file: string, target: string, named: boolean): void {
  const { metadata, rootfs } = image;
  if (isDirectory(target)) {
    if (metadata.name !== '') renameSync(file, join(target, plainFileName(metadata.name)));
    if (rootfs !== undefined && rootfs.name !== '') renameSync(`${file}.root`, join(target, plainFileName(rootfs.name)));
  } else if (rootfs === undefined && named && metadata.name !== '') {
    renameSync(file, `${file}.${splitOnce(plainFileName(metadata.name), '.')[1]}`);
  }
}
