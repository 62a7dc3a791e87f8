import { type FileHandle, mkdir, open, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import type { ImageAliasesEntry, ImageAliasesPost } from '@incus/api/images/image-alias.js';
import type { Image, ImagesPost, ImagesPostSource } from '@incus/api/images/image.js';
import type { Operation } from '@incus/api/server/operation.js';
import { plainFileName } from '../file-name.js';
import type { DownloadedImage, ImageFiles } from '../image-transfer.js';
import type { IncusClient } from '../incus-client.js';
import { Task, type TaskOptions } from '../task.js';
import { Collection, Listing } from './collection.js';

const WRITABLE = ['auto_update', 'properties', 'public', 'expires_at', 'profiles'] as const;

export interface NewImage extends TaskOptions {
  readonly aliases?: readonly string[] | undefined;
  readonly properties?: Readonly<Record<string, string>> | undefined;
  readonly public?: boolean | undefined;
}

export interface RemoteImage {
  /** For example `https://images.linuxcontainers.org`. */
  readonly server: string;
  readonly protocol?: 'simplestreams' | 'incus' | 'oci' | undefined;
  readonly alias?: string | undefined;
  readonly fingerprint?: string | undefined;
}

/** Images of a project. Their name is the fingerprint, which may be shortened. */
export class Images extends Listing<Image, (typeof WRITABLE)[number]> {
  readonly aliases: Collection<ImageAliasesEntry, ImageAliasesPost, 'description' | 'target'>;

  constructor(client: IncusClient) {
    super(client, { url: '/1.0/images', writable: WRITABLE });
    this.aliases = new Collection(client, { url: '/1.0/images/aliases', writable: ['description', 'target'] });
  }

  delete(fingerprint: string, options?: TaskOptions): Task {
    return this.task('DELETE', this.urlOf(fingerprint), undefined, options);
  }

  /** Sends the files of an image. @returns its fingerprint */
  upload(files: ImageFiles, options: NewImage = {}): Task<string> {
    const image = { public: options.public, properties: { ...options.properties }, aliases: aliasesOf(options) };
    const start = async () => {
      const { uploadImage } = await import('../image-transfer.js');
      return uploadImage(this.client, image, files, undefined, { signal: options.signal });
    };
    return new Task(this.client, start, fingerprintOf, options);
  }

  /** Has the server fetch an image. @returns its fingerprint */
  copyFrom(remote: RemoteImage, options: NewImage & { readonly autoUpdate?: boolean | undefined } = {}): Task<string> {
    const source = { type: 'image', mode: 'pull', protocol: 'simplestreams', ...remote };
    return this.make(source, options, { auto_update: options.autoUpdate ?? false });
  }

  /** Makes an image of an instance or one of its snapshots (`name/snapshot`). @returns its fingerprint */
  publish(instance: string, options: NewImage = {}): Task<string> {
    return this.make({ type: instance.includes('/') ? 'snapshot' : 'instance', name: instance }, options);
  }

  /**
   * Fetches the files of an image into a directory, under the names the server gives them, and checks them.
   *
   * @param fingerprint May be shortened.
   */
  async download(fingerprint: string, folder: string): Promise<DownloadedImage> {
    const { downloadImage } = await import('../image-transfer.js');
    await mkdir(folder, { recursive: true });
    const paths = { metadata: join(folder, `.${fingerprint}.metadata`), rootfs: join(folder, `.${fingerprint}.rootfs`) };
    const created = new Map<string, FileHandle>();
    const create = async (path: string): Promise<FileHandle> => {
      const file = await open(path, 'w', 0o600);
      created.set(path, file);
      return file;
    };
    try {
      const targets = { metadata: await create(paths.metadata), rootfs: await create(paths.rootfs) };
      const image = await downloadImage(this.client, fingerprint, targets);
      await rename(paths.metadata, join(folder, plainFileName(image.metadata.name)));
      if (image.rootfs !== undefined) await rename(paths.rootfs, join(folder, plainFileName(image.rootfs.name)));
      return image;
    } finally {
      for (const file of created.values()) await file.close();
      for (const path of created.keys()) await rm(path, { force: true });
    }
  }

  private make(source: Partial<ImagesPostSource>, options: NewImage, more: Partial<ImagesPost> = {}): Task<string> {
    const request = {
      ...more,
      public: options.public ?? false,
      properties: { ...options.properties },
      aliases: aliasesOf(options),
      source,
    };
    const start = () => this.client.operation('POST', '/1.0/images', request, { signal: options.signal });
    return new Task(this.client, start, fingerprintOf, options);
  }
}

const aliasesOf = ({ aliases = [] }: NewImage): { name: string; description: string }[] =>
  aliases.map((name) => ({ name, description: '' }));

function fingerprintOf({ metadata }: Operation): string {
  const fingerprint = metadata?.['fingerprint'];
  if (typeof fingerprint !== 'string') throw new Error('The server did not return the fingerprint of the new image');
  return fingerprint;
}
