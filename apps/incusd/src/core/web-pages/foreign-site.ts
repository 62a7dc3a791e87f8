import { join } from 'node:path';
import { notFound } from '@incus/base/fault.js';
import { fileReply } from '../http/file-reply.js';
import { redirect, type Reply } from '../http/reply.js';
import { contentTypeOf } from './content-types.js';
import { ALWAYS_ASK, hasSite, INDEX, kindOf, type Site, staysInside } from './site.js';

/**
 * A site that the operator has installed. It gets no content security policy, because its needs are unknown.
 * Its `index.html` finds its way by itself, so it is the answer to every path without a file.
 */
export class ForeignSite implements Site {
  constructor(private readonly folder: string) {}

  async answer(path: string): Promise<Reply> {
    if (!staysInside(path) || !(await hasSite(this.folder))) throw notFound('not found');
    const steps = path.split('/').filter((step) => step !== '');
    const place = join(this.folder, ...steps);
    const kind = await kindOf(place);
    if (kind === 'file') return page(place);
    // Relative links of a directory's page need the slash at its end.
    if (kind === 'folder' && steps.length > 0 && !path.endsWith('/')) return redirect(`${steps.at(-1) ?? ''}/`);
    const own = join(place, INDEX);
    return page(kind === 'folder' && (await kindOf(own)) === 'file' ? own : join(this.folder, INDEX));
  }
}

const page = (path: string): Reply =>
  fileReply({ path }, { ...ALWAYS_ASK, 'content-type': contentTypeOf(path) ?? 'application/octet-stream' });
