import type { IncomingMessage } from 'node:http';
import { isTrue } from '@incus/api/values/go-text.js';

/** What a client says about an image it uploads, in headers because the body is the image. */
export interface UploadHeaders {
  readonly contentType: string;
  readonly public: boolean;
  readonly filename: string;
  /** Override those of the image. */
  readonly properties: Readonly<Record<string, string>>;
  /** Undefined: not said. */
  readonly profiles: readonly string[] | undefined;
  readonly aliases: readonly string[];
  /** What the image's fingerprint must be; empty: anything. */
  readonly fingerprint: string;
  readonly secret: string;
}

export function uploadHeaders(request: Pick<IncomingMessage, 'headersDistinct'>): UploadHeaders {
  const all = (name: string): string[] => (request.headersDistinct[name] ?? []).map(utf8);
  const one = (name: string): string => all(name)[0] ?? '';
  const properties: Record<string, string> = {};
  for (const query of all('x-incus-properties')) {
    // The first value of a key counts.
    for (const [key, value] of new URLSearchParams(query)) if (!Object.hasOwn(properties, key)) properties[key] = value;
  }
  const profiles = one('x-incus-profiles');
  return {
    contentType: one('content-type'),
    public: isTrue(one('x-incus-public')),
    filename: one('x-incus-filename'),
    properties,
    profiles: profiles === '' ? undefined : namesIn(profiles, 'profile'),
    aliases: namesIn(one('x-incus-aliases'), 'alias'),
    fingerprint: one('x-incus-fingerprint'),
    secret: one('x-incus-secret'),
  };
}

/** A header is a query such as `alias=a&alias=b`, or one plain name. */
function namesIn(header: string, key: string): string[] {
  const pairs = new URLSearchParams(header);
  return header === '' || pairs.has(key) ? pairs.getAll(key) : [header];
}

/** Node reads header bytes as Latin-1; clients send UTF-8. */
const utf8 = (header: string): string => Buffer.from(header, 'latin1').toString('utf8');
