import { createHash } from 'node:crypto';
import { posix } from 'node:path';
import { unescape } from 'node:querystring';
import { invalid } from '@incus/base/fault.js';
import { guestText, nameFinder } from '@incus/base/guest-files.js';
import { cutShort } from '../disks/disk-faults.js';
import { bootDiskFirst, type Guest } from '../parsers/guest.js';
import { DESCRIPTION_BYTES_MAX } from '../parsers/limits.js';
import { parseGuests } from '../parsers/run-parser.js';
import { createReadStream } from '../../host/lanes/streams.js';
import { readFile, stat } from '../../host/lanes/files.js';
import type { ArchiveFiles } from './disk-archive.js';
import type { StagingOptions } from './staging.js';

export interface Ova {
  readonly machine: Guest;
  /** For each disk of the VM its staged file, or the size of an empty one. The boot disk is first. */
  readonly disks: readonly (string | number)[];
}

/** @param name As a description refers to a file. @throws Fault `invalid` for an absolute path, a URL, or one with `..` */
export function requireInside(name: string): void {
  if ([name, unescape(name)].some((form) => /^([\\/]|[a-z][\w+.-]*:[\\/])|(^|[\\/])\.\.([\\/]|$)/i.test(form)))
    throw invalid(
      `The file ${JSON.stringify(name)} is outside of the directory of the description. Copy it there, and change the path to its name`,
    );
}

/** The staged files of an archive, by the names that its description has for them. */
export class DescribedFiles {
  private readonly nameOf: ReturnType<typeof nameFinder>;

  constructor(
    private readonly files: ArchiveFiles,
    private readonly descriptionName: string,
  ) {
    this.nameOf = nameFinder(files.keys());
  }

  /** @param below A directory beside the description. @throws Fault `invalid` */
  find(name: string, below = '.'): string {
    const path = this.stagedPath(name, below);
    if (path !== undefined) return path;
    const whole = /\.vmx$/i.test(this.descriptionName) ? 'VM' : 'OVA';
    throw invalid(`The ${whole} lacks its file ${JSON.stringify(name)}. It may be cut short: download or export it again`);
  }

  /** @param bytes The size that the description states. */
  async findWhole(name: string, bytes = 0): Promise<string> {
    const path = this.find(name);
    const { size } = await stat(path);
    if (size < bytes) throw cutShort(`${JSON.stringify(name)} has ${size} bytes, but the OVF description says ${bytes}`);
    return path;
  }

  async verifyManifest(options: StagingOptions): Promise<void> {
    const manifests = [...this.files].filter(([name]) => /\.mf$/i.test(name));
    if (manifests.length > 1) throw invalid('The OVA has more than one manifest');
    // Some exports of VMware list firmware settings or media that they lack. The import uses neither.
    const find = (name: string): string | undefined => (/\.(nvram|iso|flp)$/i.test(name) ? this.stagedPath(name, '.') : this.find(name));
    for (const [, path] of manifests) await checkManifest(guestText(await readText(path)), find, options);
  }

  private stagedPath(name: string, below: string): string | undefined {
    requireInside(name);
    const directory = posix.join(posix.dirname(this.descriptionName), below);
    // References are URLs, but some producers leave spaces as they are.
    const found = [name, unescape(name)].map((form) => this.nameOf(posix.join(directory, form))).find(Boolean);
    return this.files.get(found ?? '');
  }
}

/** Reads the description, and checks the files against it and against the manifest. @throws Fault `invalid` */
export async function readOva(archive: ArchiveFiles, ovfName: string, options: StagingOptions): Promise<Ova> {
  const files = new DescribedFiles(archive, ovfName);
  await files.verifyManifest(options);
  const [machine, ...others] = await parseGuests('ovf', await readText(archive.get(ovfName) ?? ''), options);
  if (machine === undefined || others.length > 0)
    throw invalid(`The OVA holds ${others.length + 1} VMs, and an image only one. Create an instance of each with "incus import"`);
  const disks: (string | number)[] = [];
  for (const { file, fileBytes, bytes = 0 } of bootDiskFirst(machine)) {
    const disk = file === undefined ? bytes : await files.findWhole(file, fileBytes);
    if (typeof disk === 'string' && disks.includes(disk))
      throw invalid(`Two disks of the OVA are in the same file ${JSON.stringify(file)}. Create an instance of it with "incus import"`);
    disks.push(disk);
  }
  return { machine, disks };
}

async function readText(path: string): Promise<Buffer> {
  if ((await stat(path)).size > DESCRIPTION_BYTES_MAX) throw invalid('The description or the manifest of the OVA is larger than 2MiB');
  return readFile(path);
}

async function checkManifest(
  manifest: string,
  find: (name: string) => string | undefined,
  { signal, onProgress }: StagingOptions,
): Promise<void> {
  const lines = new Set(manifest.split('\n').map((line) => line.trim()));
  lines.delete('');
  const verified = new Set<string>();
  for (const line of lines) {
    const [, algorithm, name = '', expected = ''] = /^SHA-?(1|256|512) ?\((.{1,1024})\) ?= ?([0-9a-f]+)$/i.exec(line) ?? [];
    if (algorithm === undefined) throw invalid(`Invalid line in the manifest of the OVA: ${JSON.stringify(line.slice(0, 200))}`);
    const path = find(name);
    if (path === undefined) continue;
    // A file can be listed in many spellings. One that differs ends the check.
    const claim = `${path} ${algorithm} ${expected.toLowerCase()}`;
    if (verified.has(claim)) continue;
    verified.add(claim);
    const hash = createHash(`sha${algorithm}`);
    const { size } = await stat(path);
    const stream = createReadStream(path, { highWaterMark: 1024 * 1024, signal });
    for await (const chunk of stream) {
      hash.update(chunk as Buffer);
      onProgress?.('Verifying', stream.bytesRead / size);
    }
    if (hash.digest('hex') !== expected.toLowerCase())
      throw invalid(
        `The checksum of ${JSON.stringify(name)} differs from the manifest of the OVA. Download or export it again, or remove the .mf file if you have edited it`,
      );
  }
}
