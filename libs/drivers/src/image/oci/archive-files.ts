/** The files in an archive of `docker save`, or in an OCI archive. */
import { posix } from 'node:path';
import { Fault, invalid, messageOf } from '@incus/base/fault.js';
import { requireFewValues } from '@incus/base/bounded-json.js';
import { quote } from '@incus/api/values/go-text.js';
import { readFile, stat } from '../../host/lanes/files.js';
import { normalName } from '../archive/archive-policy.js';
import { openArchive } from '../archive/archive-stream.js';
import { knownPacking, readMagic } from '../archive/compression.js';
import { corrupt } from '../archive/corrupt-archive.js';
import { TarReader } from '../archive/tar-reader.js';
import { contentOf } from '../foreign/disk-archive.js';
import type { Staging } from '../foreign/staging.js';
import { hashOf } from '../packing/image-pack.js';

const ENTRIES_MAX = 16_384;
const DOCUMENT_BYTES_MAX = 4 * 1024 ** 2;
const TELLING_NAME = /^(oci-layout|blobs\/sha256(\/.*)?|(sha256:)?[0-9a-f]{64}(\.json|\.tar|\.tar\.gz|\/.*)?|[^/]+\/layer\.tar)$/;
/** Images, backups, root file systems and archives of disks have one of these early. */
const OTHER_NAME = /^(metadata\.yaml$|(rootfs|templates|backup)(\/|$))|\.(raw|img|qcow2|vmdk|vdi|vhdx?|ovf)$/i;
const LOOKED_AT_MAX = 16;

/** Reads only as far as it takes to tell. */
export async function isOciArchive(file: string): Promise<boolean> {
  if (knownPacking(await readMagic(file))?.content !== 'tar') return false;
  const archive = await openArchive(file);
  try {
    const reader = new TarReader(archive.tar);
    for (let count = 0; count < LOOKED_AT_MAX; count++) {
      const entry = await reader.next();
      if (entry === undefined || OTHER_NAME.test(normalName(entry.name))) return false;
      if (TELLING_NAME.test(normalName(entry.name))) return true;
      if (entry.storedBytes > DOCUMENT_BYTES_MAX) return false;
    }
    return false;
  } catch (error) {
    // The readers of images and disks report what is wrong with it.
    if (error instanceof Fault && error.kind === 'invalid') return false;
    throw error;
  } finally {
    archive.close();
  }
}

export interface Blob {
  readonly path: string;
  readonly digest: string;
  readonly size: number;
}

export async function blobAt(path: string): Promise<Blob> {
  const { fingerprint, sizeBytes } = await hashOf(path);
  return { path, digest: `sha256:${fingerprint}`, size: sizeBytes };
}

/** Names and links in the archive never become paths of the host. */
export class ArchiveFiles {
  private readonly blobs = new Map<string, Blob>();
  private readonly links = new Map<string, string>();

  private constructor() {}

  /** @param admit Gets the size of each file before it is written. @throws Fault `invalid` */
  static async unpack(file: string, staging: Staging, admit: (bytes: number) => void): Promise<ArchiveFiles> {
    const files = new ArchiveFiles();
    return staging.read({ file }, (await stat(file)).size, async (tar, report) => {
      const reader = new TarReader(tar);
      for (let count = 1, entry = await reader.next(); entry !== undefined; count++, entry = await reader.next()) {
        if (count > ENTRIES_MAX) throw invalid(`The archive has more than ${ENTRIES_MAX} files`);
        const name = normalName(entry.name);
        admit(entry.sparse?.realBytes ?? entry.storedBytes);
        if (entry.kind === 'symlink') files.links.set(name, posix.join(posix.dirname(name), entry.linkName));
        if (entry.kind === 'hardlink') files.links.set(name, normalName(entry.linkName));
        if (entry.kind === 'file') files.add(name, await blobAt(await staging.save(contentOf(reader, entry), report)));
      }
      return files;
    });
  }

  has(name: string): boolean {
    return this.blobs.has(name);
  }

  /** @throws Fault `invalid` */
  get(given: string): Blob {
    const name = normalName(given);
    const blob = this.blobs.get(this.links.get(name) ?? name);
    if (blob === undefined) throw invalid(`The archive lacks the file ${quote(given)}. Save the image again`);
    return blob;
  }

  /** @throws Fault `invalid` */
  async json(name: string): Promise<unknown> {
    const { path, size } = this.get(name);
    if (size > DOCUMENT_BYTES_MAX) throw invalid(`The file ${quote(name)} of the archive is too large`);
    const text = await readFile(path, 'utf8');
    try {
      requireFewValues(text);
      return JSON.parse(text) as unknown;
    } catch (error) {
      throw invalid(`The file ${quote(name)} of the archive is invalid: ${messageOf(error)}`);
    }
  }

  private add(name: string, blob: Blob): void {
    const hash = /^blobs\/sha256\/([0-9a-f]{64})$/.exec(name)?.[1];
    if (hash !== undefined && blob.digest !== `sha256:${hash}`) throw corrupt(`${name} does not match its digest`);
    this.blobs.set(name, blob);
  }
}
