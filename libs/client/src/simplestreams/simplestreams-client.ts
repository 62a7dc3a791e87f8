import { architectureOfNode } from '@incus/api/values/architecture.js';
import { Fault } from '@incus/base/fault.js';
import { StatusFault } from '../web/download.js';
import { readText, type WebClient } from '../web/web-client.js';
import { catalogOf, type StreamCatalog } from '@incus/api/images/stream-catalog.js';
import { parseObject, productPaths, type StreamList } from '@incus/api/images/stream-products.js';

const MiB = 1024 * 1024;

/** What a server may tell us before we stop listening. The largest public ones stay below a tenth of it. */
export const STREAM_LIMITS = {
  indexBytesMax: 8 * MiB,
  productsBytesMax: 64 * MiB,
  allProductsBytesMax: 128 * MiB,
  /** Lists of images that an index may name. */
  listsMax: 32,
} as const;

const INDEX_PATH = 'streams/v1/index.json';

/** A document of the server that was read before. */
export interface KeptDocument {
  readonly validator: { readonly etag?: string; readonly 'last-modified'?: string };
  readonly text: string;
}

/** Keeps documents between questions. They are asked for again each time, but sent only when they have changed. */
export interface DocumentCache {
  get(url: string): Promise<KeptDocument | undefined>;
  set(url: string, document: KeptDocument): Promise<void>;
}

/** An image server that is a tree of files on a web server. */
export class SimplestreamsClient {
  readonly url: string;

  constructor(
    readonly web: WebClient,
    url: string,
    private readonly cache?: DocumentCache,
  ) {
    this.url = url.replace(/\/+$/, '');
  }

  /** @throws Error when the server cannot be reached and nothing is kept of it; for an index that is none */
  async catalog(signal?: AbortSignal): Promise<StreamCatalog> {
    return catalogOf(await this.lists(signal), architectureOfNode(process.arch));
  }

  /** For a caller that parses the lists in a different thread. @throws Error as {@link catalog} */
  async lists(signal?: AbortSignal): Promise<StreamList[]> {
    const index = await this.document(INDEX_PATH, STREAM_LIMITS.indexBytesMax, signal);
    const paths = productPaths(parseObject(index, `stream JSON from "${this.url}/${INDEX_PATH}"`));
    if (paths.length > STREAM_LIMITS.listsMax) throw new Error(`The image server has more than ${STREAM_LIMITS.listsMax} lists of images`);
    const lists: StreamList[] = [];
    let left: number = STREAM_LIMITS.allProductsBytesMax;
    for (const path of new Set(paths)) {
      const text = await this.document(path, STREAM_LIMITS.productsBytesMax, signal);
      left -= text.length;
      if (left < 0)
        throw new Error(`The lists of the image server are larger than ${STREAM_LIMITS.allProductsBytesMax / MiB} MiB together`);
      lists.push({ path, text });
    }
    return lists;
  }

  fileUrl(path: string): string {
    // Names of versions have colons in them.
    return `${this.url}/${path.split('/').map(encodeURIComponent).join('/').replaceAll('%3A', ':')}`;
  }

  /** What is kept will do while the server is away. */
  private async document(path: string, bytesMax: number, signal: AbortSignal | undefined): Promise<string> {
    const url = this.fileUrl(path);
    const kept = await this.cache?.get(url);
    try {
      const { document, isNew } = await this.fetch(url, kept, bytesMax, signal);
      if (isNew) await this.cache?.set(url, document);
      return document.text;
    } catch (error) {
      // A Fault is the refusal of a redirect, which the user must see.
      if (kept === undefined || error instanceof Fault || signal?.aborted === true) throw error;
      return kept.text;
    }
  }

  private async fetch(
    url: string,
    kept: KeptDocument | undefined,
    bytesMax: number,
    signal: AbortSignal | undefined,
  ): Promise<{ readonly document: KeptDocument; readonly isNew: boolean }> {
    const { etag, 'last-modified': modified } = kept?.validator ?? {};
    const headers = {
      ...(etag === undefined ? {} : { 'if-none-match': etag }),
      ...(etag !== undefined || modified === undefined ? {} : { 'if-modified-since': modified }),
    };
    const reply = await this.web.follow(url, { headers, signal });
    if (reply.statusCode === 304 && kept !== undefined) {
      reply.destroy();
      return { document: kept, isNew: false };
    }
    if (reply.statusCode !== 200) {
      reply.destroy();
      throw new StatusFault(url, reply);
    }
    const text = await readText(reply, bytesMax);
    if (text === '') throw new Error(`No content in download from "${url}"`);
    const { etag: newEtag, 'last-modified': newModified } = reply.headers;
    const validator = {
      ...(newEtag === undefined ? {} : { etag: newEtag }),
      ...(newModified === undefined ? {} : { 'last-modified': newModified }),
    };
    return { document: { validator, text }, isNew: true };
  }
}
