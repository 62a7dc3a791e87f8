import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import { Fault, invalid } from '@incus/base/fault.js';

const BODY_BYTES_MAX = 4096;
const BODY_MS = 10_000;

/**
 * Reads the body of a request for an upgrade, which Node leaves in the connection. Bytes after the body stay there.
 * @param head The bytes that arrived together with the headers.
 * @throws Fault `invalid`, `too-large`
 */
export async function readUpgradeBody({ headers }: IncomingMessage, socket: Duplex, head: Buffer): Promise<Buffer> {
  if (headers['transfer-encoding'] !== undefined) throw invalid('A request for an upgrade needs a Content-Length');
  const length = Number(headers['content-length'] ?? 0);
  if (length > BODY_BYTES_MAX) throw new Fault('too-large', `The request body is larger than ${BODY_BYTES_MAX} bytes`);
  const signal = AbortSignal.timeout(BODY_MS);
  let received = head;
  while (received.length < length) {
    const chunk = socket.read() as Buffer | null;
    if (chunk !== null) received = Buffer.concat([received, chunk]);
    else await once(socket, 'readable', { signal }).catch(() => Promise.reject(invalid('The request body is incomplete')));
  }
  if (received.length > length) socket.unshift(received.subarray(length));
  return received.subarray(0, length);
}
