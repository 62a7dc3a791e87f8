import type { IncomingHttpHeaders } from 'node:http';
import { join } from 'node:path';
import { stat } from '@incus/drivers/host/lanes/files.js';
import type { Reply } from '../http/reply.js';

/** A directory of static pages, as browsers get them. */
export interface Site {
  /**
   * @param path Decoded, below the site's address.
   * @throws Fault `not-found`
   */
  answer(path: string, headers: IncomingHttpHeaders): Promise<Reply>;
}

export const INDEX = 'index.html';

/** A browser asks again each time whether a page has changed: after an upgrade, an old one would ask for scripts that are gone. */
export const ALWAYS_ASK = { 'cache-control': 'no-cache' };

/** Looked up each time: the site may be installed while the daemon runs. */
export const hasSite = async (folder: string): Promise<boolean> => (await kindOf(join(folder, INDEX))) === 'file';

export const staysInside = (path: string): boolean => !path.split('/').includes('..') && !path.includes('\0');

export async function kindOf(path: string): Promise<'file' | 'folder' | undefined> {
  try {
    const found = await stat(path);
    if (found.isDirectory()) return 'folder';
    return found.isFile() ? 'file' : undefined;
  } catch {
    return undefined; // not there, or not readable: to a browser it is the same
  }
}
