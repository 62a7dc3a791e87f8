import type { IncomingMessage } from 'node:http';

const LXD = 'x-lxd-';
const INCUS = 'x-incus-';

/**
 * Clients written for LXD call the headers of uploads `X-LXD-mode`, `X-LXD-type`, `X-LXD-public` and so on. They mean the same, so
 * they are read as such: ignored, a directory would become a file, and a private file readable. Where both are sent, ours counts.
 */
export function acceptLxdHeaders({ headers, headersDistinct }: Pick<IncomingMessage, 'headers' | 'headersDistinct'>): void {
  for (const name of Object.keys(headers)) {
    if (!name.startsWith(LXD)) continue;
    const known = `${INCUS}${name.slice(LXD.length)}`;
    headers[known] ??= headers[name];
    headersDistinct[known] ??= headersDistinct[name];
  }
}

/** The same facts under both names: clients of LXD look for theirs and skip a file without them. */
export function withLxdNames(headers: Readonly<Record<string, string>>): Record<string, string> {
  const both: Record<string, string> = { ...headers };
  for (const [name, value] of Object.entries(headers)) both[name.replace(/^X-Incus-/, 'X-LXD-')] = value;
  return both;
}
