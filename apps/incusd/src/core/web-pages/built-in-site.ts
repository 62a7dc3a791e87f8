import type { IncomingHttpHeaders } from 'node:http';
import { join } from 'node:path';
import { notFound } from '@incus/base/fault.js';
import { createReadStream } from '@incus/drivers/host/lanes/streams.js';
import { stat } from '@incus/drivers/host/lanes/files.js';
import { raw, type Reply } from '../http/reply.js';
import { contentTypeOf } from './content-types.js';
import { ALWAYS_ASK, INDEX, kindOf, type Site, staysInside } from './site.js';

const POLICY = [
  "default-src 'none'",
  "script-src 'self'",
  // xterm.js writes style elements.
  "style-src 'self' 'unsafe-inline'",
  "img-src 'self' data: blob:",
  "font-src 'self'",
  "connect-src 'self'",
  "base-uri 'none'",
  "form-action 'self'",
  "frame-ancestors 'none'",
];

const HEADERS = {
  'content-security-policy': POLICY.join('; '),
  'x-content-type-options': 'nosniff',
  'referrer-policy': 'no-referrer',
  'cross-origin-opener-policy': 'same-origin',
  vary: 'accept-encoding',
};

/** The name of each file below it has a hash of its content. */
const ASSETS = 'assets/';
const IMMUTABLE = { 'cache-control': 'public, max-age=31536000, immutable' };

/** The build writes these beside each text file. The best comes first. */
const ENCODINGS = [
  { name: 'br', suffix: '.br' },
  { name: 'gzip', suffix: '.gz' },
];

/** An `application` has its own routes: its `index.html` answers every path without a file, except those of assets. */
export type SiteKind = 'application' | 'documents';

/** The web console or the manual, as the build leaves them. */
export class BuiltInSite implements Site {
  constructor(
    private readonly folder: string,
    private readonly kind: SiteKind,
  ) {}

  async answer(path: string, headers: IncomingHttpHeaders): Promise<Reply> {
    const named = path === '' || path.endsWith('/') ? `${path}${INDEX}` : path;
    const isAsset = path.startsWith(ASSETS);
    for (const name of this.kind === 'application' && !isAsset ? [named, INDEX] : [named]) {
      const [file, contentType] = [join(this.folder, name), contentTypeOf(name)];
      if (contentType === undefined || !staysInside(name) || (await kindOf(file)) !== 'file') continue;
      const { suffix, encoding } = await bestEncoding(file, headers['accept-encoding'] ?? '');
      const { size } = await stat(`${file}${suffix}`);
      // No Last-Modified: a page must also be fetched again after a return to an older release.
      const all = { ...HEADERS, ...(isAsset ? IMMUTABLE : ALWAYS_ASK), ...encoding };
      return raw({ body: createReadStream(`${file}${suffix}`), contentType, contentLength: size, headers: all });
    }
    throw notFound('not found');
  }
}

async function bestEncoding(
  file: string,
  accepted: string,
): Promise<{ readonly suffix: string; readonly encoding: Record<string, string> }> {
  const offers = accepted.toLowerCase().replaceAll(' ', '').split(',');
  const names = offers.filter((offer) => !/;q=0(\.0*)?$/.test(offer)).map((offer) => offer.split(';')[0]);
  for (const { name, suffix } of ENCODINGS)
    if (names.includes(name) && (await kindOf(`${file}${suffix}`)) === 'file') return { suffix, encoding: { 'content-encoding': name } };
  return { suffix: '', encoding: {} };
}
