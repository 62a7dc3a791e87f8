import { promisify } from 'node:util';
import { constants, gzip } from 'node:zlib';
import { syncEnvelope } from '@incus/api/values/envelope.js';
import { raw, type Reply } from './reply.js';

/** A shorter reply fits into the first packets of a connection anyway. */
const WORTH_BYTES = 14_000;

/** As `sync`, with gzip if the reply is long and the client accepts it. The compression runs in the thread pool. */
export async function compressedSync(metadata: unknown, acceptEncoding: string | undefined): Promise<Reply> {
  const plain = Buffer.from(`${JSON.stringify(syncEnvelope(metadata))}\n`);
  const headers = { vary: 'accept-encoding' };
  if (plain.length < WORTH_BYTES || !acceptsGzip(acceptEncoding ?? ''))
    return raw({ body: plain, contentType: 'application/json', headers });
  const body = await promisify(gzip)(plain, { level: constants.Z_BEST_SPEED, chunkSize: 256 * 1024 });
  return raw({ body, contentType: 'application/json', headers: { ...headers, 'content-encoding': 'gzip' } });
}

/** RFC 9110, section 12.5.3: `q=0` refuses a coding. */
const acceptsGzip = (header: string): boolean =>
  header.split(',').some((entry) => {
    const [coding, quality = 'q=1'] = entry.split(';').map((part) => part.trim().toLowerCase());
    return coding === 'gzip' && Number(quality.slice('q='.length)) > 0;
  });
