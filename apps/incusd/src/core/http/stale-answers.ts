import type { FastifyReply, FastifyRequest } from 'fastify';
import { StaleReads } from '@incus/db/store/stale-reads.js';

const MAX_STALE = /(?:^|,)\s*max-stale(?:\s*=\s*"?(\d{1,9})"?)?\s*(?:,|$)/i;

/**
 * How old an answer may be by `Cache-Control: max-stale` (RFC 9111, section 5.2.1.2), in milliseconds.
 * @returns Undefined when the client does not say that it may be.
 */
export function maxStaleMs(cacheControl: string | undefined): number | undefined {
  const said = MAX_STALE.exec(cacheControl ?? '');
  if (said === null) return undefined;
  return said[1] === undefined ? Number.POSITIVE_INFINITY : Number(said[1]) * 1000;
}

const INSTANCE = /^\/1\.0\/instances\/[^/?]+(?:\?|$)/;

/** Whether a request accepts an old answer to what is its member's to answer, and in the database all the same: an instance, but for its state. */
export const isRemembered = ({ method, url, headers }: Pick<FastifyRequest, 'method' | 'url' | 'headers'>): boolean =>
  method === 'GET' && INSTANCE.test(url) && maxStaleMs(headers['cache-control']) !== undefined;

/**
 * A hook of every request. A GET that accepts an old answer is answered from what this member has while the cluster cannot be
 * asked, and has an `Age` then. A hook that calls back, because what comes after it has to happen inside of `run`.
 */
export function acceptStale(request: FastifyRequest, reply: FastifyReply, done: () => void): void {
  // Almost nobody says anything of this.
  if (request.headers['cache-control'] === undefined) return done();
  const ageMsMax = request.method === 'GET' ? maxStaleMs(request.headers['cache-control']) : undefined;
  if (ageMsMax === undefined) return done();
  let oldestMs = 0;
  const reads = new StaleReads(ageMsMax, (ageMs) => {
    oldestMs = Math.max(oldestMs, ageMs);
    if (!reply.sent) void reply.header('age', Math.ceil(oldestMs / 1000));
  });
  reply.raw.once('close', () => reads.end());
  reads.run(done);
}
