/** Lookups at real DNS servers. Each is built from a name and a type alone, so nothing else of a guest's query leaves the host. */
import { Resolver } from 'node:dns/promises';
import { failureCodes, firstSuccess } from './first-success.js';

const RACE = { staggerMs: 1_000, limitMs: 15_000 };
const RETRIES = { timeout: 2_000, tries: 3 };

/** `empty`: the name exists, and has no such record. */
export type Miss = 'empty' | 'unknown' | 'failed';

/** Node repeats only a query that gets no reply. */
function withRetries<T>(ask: () => Promise<T>, tries: number): Promise<T> {
  return ask().catch((error: unknown) => {
    if (tries === 1 || (error as NodeJS.ErrnoException).code !== 'ESERVFAIL') throw error;
    return withRetries(ask, tries - 1);
  });
}

/** Asks the servers in their order, until one has records. With split DNS, a name that the first lacks may be on the next. */
export async function askServers<T>(servers: readonly string[], ask: (resolver: Resolver) => Promise<T[]>): Promise<T[] | Miss> {
  const attempts = servers.map((server) => async (signal: AbortSignal): Promise<T[]> => {
    // A resolver that is kept would shorten its timeouts after fast answers.
    const resolver = new Resolver(RETRIES);
    resolver.setServers([server]);
    signal.addEventListener('abort', () => resolver.cancel());
    const records = await withRetries(() => ask(resolver), RETRIES.tries);
    if (records.length === 0) throw Object.assign(new Error('No records'), { code: 'ENODATA' });
    return records;
  });
  try {
    return await firstSuccess(attempts, RACE);
  } catch (error) {
    const codes = failureCodes(error);
    if (codes.includes('ENODATA')) return 'empty';
    return codes.includes('ENOTFOUND') ? 'unknown' : 'failed';
  }
}
