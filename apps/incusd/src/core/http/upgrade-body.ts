import type { IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { Fault, invalid } from '@incus/base/fault.js';
import { within } from '@incus/base/within.js';

const BODY_BYTES_MAX = 4096;
const BODY_MS = 10_000;

/** Reads the body of a request for an upgrade. The connection stays open after a failure. @throws Fault `invalid`, `too-large` */
export async function readUpgradeBody(request: IncomingMessage): Promise<Buffer> {
  const { headers } = request;
  if (headers['transfer-encoding'] !== undefined) throw invalid('A request for an upgrade needs a Content-Length');
  if (Number(headers['content-length'] ?? 0) > BODY_BYTES_MAX)
    throw new Fault('too-large', `The request body is larger than ${BODY_BYTES_MAX} bytes`);
  const body = await within(BODY_MS, buffer(request)).catch(() => undefined);
  if (body === undefined) throw invalid('The request body is incomplete');
  return body;
}

/**
 * While a body is on its way, Node hands out a stream in place of the socket, and destroys it with its unread bytes when the socket
 * closes. That follows the end of both directions, so the stream's reader gets the rest then, ready or not.
 */
export function keepWholeStream(stream: Duplex, socket: Duplex): void {
  socket.allowHalfOpen = true;
  const passOnRest = (): void => {
    if (socket.readableEnded && socket.writableFinished) while (stream.read() !== null);
  };
  socket.once('end', passOnRest).once('finish', passOnRest);
}
