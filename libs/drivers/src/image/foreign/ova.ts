import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { readFile, stat } from 'node:fs/promises';
import { posix } from 'node:path';
import { unescape } from 'node:querystring';
import { invalid } from '@incus/base/fault.js';
import { cutShort } from '../disks/disk-faults.js';
import type { ArchiveFiles } from './disk-archive.js';
import { type OvfMachine, readOvf } from './ovf.js';
import type { StagingOptions } from './staging.js';

const TEXT_BYTES_MAX = 2 * 1024 * 1024;

export interface Ova {
  readonly machine: OvfMachine;
  /** For each disk of the VM its staged file, or the size of an empty one. */
  readonly disks: readonly (string | number)[];
}

/** Reads the description, and checks the files against it and against the manifest. @throws Fault `invalid` */
export async function readOva(files: ArchiveFiles, ovfName: string, options: StagingOptions): Promise<Ova> {
  const find = (name: string): string => {
    // References are URLs, but some producers leave spaces as they are.
    const path = [name, unescape(name)].map((form) => files.get(posix.join(posix.dirname(ovfName), form))).find(Boolean);
    if (path === undefined)
      throw invalid(`The OVA lacks its file ${JSON.stringify(name)}. It may be cut short: download or export it again`);
    return path;
  };
  const manifests = [...files].filter(([name]) => /\.mf$/i.test(name));
  if (manifests.length > 1) throw invalid('The OVA has more than one manifest');
  for (const [, path] of manifests) await checkManifest((await readText(path)).toString('utf8'), find, options);
  const machine = await readOvf(await readText(files.get(ovfName) ?? ''));
  const disks: (string | number)[] = [];
  for (const disk of machine.disks) {
    if (disk.file === undefined) {
      disks.push(disk.bytes);
      continue;
    }
    const { name, bytes = 0 } = disk.file;
    const { size } = await stat(find(name));
    if (size < bytes) throw cutShort(`${JSON.stringify(name)} has ${size} bytes, but the OVF description says ${bytes}`);
    if (disks.includes(find(name))) throw invalid(`Two disks of the OVA are in the same file ${JSON.stringify(name)}`);
    disks.push(find(name));
  }
  return { machine, disks };
}

async function readText(path: string): Promise<Buffer> {
  if ((await stat(path)).size > TEXT_BYTES_MAX) throw invalid('The description or the manifest of the OVA is larger than 2MiB');
  return readFile(path);
}

async function checkManifest(manifest: string, find: (name: string) => string, { signal, onProgress }: StagingOptions): Promise<void> {
  const lines = new Set(manifest.split('\n').map((line) => line.trim()));
  lines.delete('');
  const verified = new Set<string>();
  for (const line of lines) {
    const [, algorithm, name = '', expected = ''] = /^SHA-?(1|256|512) ?\((.{1,1024})\) ?= ?([0-9a-f]+)$/i.exec(line) ?? [];
    if (algorithm === undefined) throw invalid(`Invalid line in the manifest of the OVA: ${JSON.stringify(line.slice(0, 200))}`);
    // A file can be listed in many spellings. One that differs ends the check.
    const claim = `${find(name)} ${algorithm} ${expected.toLowerCase()}`;
    if (verified.has(claim)) continue;
    verified.add(claim);
    const hash = createHash(`sha${algorithm}`);
    const { size } = await stat(find(name));
    const stream = createReadStream(find(name), { highWaterMark: 1024 * 1024, signal });
    for await (const chunk of stream) {
      hash.update(chunk as Buffer);
      onProgress?.('Verifying', stream.bytesRead / size);
    }
    if (hash.digest('hex') !== expected.toLowerCase())
      throw invalid(`The checksum of ${JSON.stringify(name)} differs from the manifest of the OVA. Download or export it again`);
  }
}
