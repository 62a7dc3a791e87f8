/**
 * The saved state of a container: a directory in its volume. It is input to a program that runs as root, and volumes also come from
 * tenants. So it carries a seal that only this cluster can make.
 */
import { createHash, createHmac, timingSafeEqual } from 'node:crypto';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { atOnce } from '@incus/base/at-once.js';
import { invalid } from '@incus/base/fault.js';
import { STORED_FORMATS } from '@incus/base/stored-formats.js';
import { ifPresent, isPresent } from '../../../host/files/if-present.js';
import { lstat, readdir, readFile, writeFile } from '../../../host/lanes/files.js';
import { change, runStep } from '../../../host/lanes/steps.js';
import { createReadStream } from '../../../host/lanes/streams.js';
import type { Terms } from './state-terms.js';

export const STATE_VERSION = STORED_FORMATS['container-state'];
/** criu-step.c knows this name too. */
const SEAL = 'seal';
const [MANIFEST, IMAGES] = ['manifest.json', 'images'];
/** Only the guest's own memory, which it could write anyway. Reading it would lengthen the pause of a move. */
const PAGES = /^images\/pages-\d+\.img$/;
const SEAL_BYTES = 32;
/** A state has dozens of small files, and the container waits while they are read. */
const READ_AT_ONCE = 16;
const SMALL_BYTES = 256 * 1024;

export interface Manifest {
  readonly version: number;
  readonly terms: Terms;
  /** The mount points of the given mounts. CRIU knows each by its index. */
  readonly mounts: readonly string[];
  /** Those of them whose files are in `tmpfs-INDEX.tar`. */
  readonly archived: readonly string[];
  /** CRIU's name for the console. */
  readonly terminal?: string | undefined;
  /** Of the pipe for an application's output. */
  readonly output?: { readonly mode: number; readonly uid: number; readonly gid: number } | undefined;
}

const foreign = (): Error => invalid('The saved state is damaged, or this server has not made it. Start the container with --stateless');

/** A dump removes the seal before its container runs on. */
export const isSealed = (path: string): Promise<boolean> => isPresent(join(path, SEAL));

export class StateDirectory {
  /** CRIU's files. */
  readonly images: string;

  constructor(
    readonly path: string,
    private readonly key: Uint8Array,
  ) {
    this.images = join(path, IMAGES);
  }

  file(name: string): string {
    return join(this.path, name);
  }

  archive(index: number): string {
    return this.file(`tmpfs-${index}.tar`);
  }

  create(): Promise<void> {
    return runStep(this.removal(), change.mkdir(this.path, { mode: 0o700 }), change.mkdir(this.images, { mode: 0o700 }));
  }

  remove(): Promise<void> {
    return runStep(this.removal());
  }

  /** Makes the state void, which takes less time than its removal. */
  unseal(): Promise<void> {
    return runStep(change.unlink(this.file(SEAL)));
  }

  /** Call it when all other files are written. */
  async seal(manifest: Manifest): Promise<void> {
    // CRIU reads them as the container's root, through a descriptor. The parent directory keeps everybody else out.
    const images = (await readdir(this.images)).map((name) => change.chmod(join(this.images, name), 0o644));
    await runStep(...images, change.chmod(this.images, 0o755), change.writeFile(this.file(MANIFEST), JSON.stringify(manifest)));
    await writeFile(this.file(SEAL), await this.digest());
  }

  /** @throws Fault `invalid` unless the seal is right */
  async open(): Promise<Manifest> {
    const expected = await this.digest();
    const seal = await ifPresent(lstat(this.file(SEAL)));
    if (seal?.isFile() !== true || seal.size !== SEAL_BYTES || !timingSafeEqual(await readFile(this.file(SEAL)), expected)) throw foreign();
    const manifest = JSON.parse(await readFile(this.file(MANIFEST), 'utf8')) as Manifest;
    if (manifest.version > STATE_VERSION)
      throw invalid('A newer release has saved this state. Upgrade this server, or start the container with --stateless');
    return manifest;
  }

  /** The size of CRIU's files. */
  async bytes(): Promise<number> {
    const sizes = await Promise.all((await readdir(this.images)).map(async (name) => (await lstat(join(this.images, name))).size));
    return sizes.reduce((sum, size) => sum + size, 0);
  }

  private removal(): ReturnType<typeof change.rm> {
    return change.rm(this.path, { recursive: true, force: true });
  }

  private async digest(): Promise<Buffer> {
    for (const directory of [this.path, this.images]) if ((await ifPresent(lstat(directory)))?.isDirectory() !== true) throw foreign();
    const own = (await readdir(this.path)).filter((name) => name !== SEAL && name !== IMAGES);
    const names = [...own, ...(await readdir(this.images)).map((name) => `${IMAGES}/${name}`)].sort();
    const contents = new Map<string, number | string>();
    await atOnce(names, READ_AT_ONCE, async (name) => void contents.set(name, await this.contentOf(name)));
    const hmac = createHmac('sha256', this.key);
    for (const name of names) hmac.update(JSON.stringify([name, contents.get(name)]));
    return hmac.digest();
  }

  private async contentOf(name: string): Promise<number | string> {
    const found = await lstat(this.file(name));
    if (!found.isFile()) throw foreign();
    if (PAGES.test(name)) return found.size;
    const hash = createHash('sha256');
    if (found.size > SMALL_BYTES) await pipeline(createReadStream(this.file(name)), hash);
    else hash.update(await readFile(this.file(name)));
    return hash.digest('hex');
  }
}
