import type { ClientRequest, IncomingMessage, RequestOptions } from 'node:http';
import { pipeline } from 'node:stream';
import { errorOfRepeated, nameServerInErrors } from './lost-connection.js';
import type { TransportRequest, Upgraded } from './transport.js';
import { daemonAt } from './unix-failure.js';

export type Starter = (options: RequestOptions) => ClientRequest;

const KEEP_ALIVE_MS = 15_000;

const serverOf = ({ socketPath, host, port }: RequestOptions): string =>
  socketPath === undefined ? `the server ${host} (port ${port})` : daemonAt(socketPath);

function headersOf(request: TransportRequest): Record<string, string> {
  const { body } = request;
  if (typeof body !== 'string' && !(body instanceof Uint8Array)) return { ...request.headers };
  const length = typeof body === 'string' ? Buffer.byteLength(body) : body.byteLength;
  return { ...request.headers, 'content-length': String(length) };
}

function send(call: ClientRequest, request: TransportRequest): void {
  const { body } = request;
  if (body === undefined || typeof body === 'string' || body instanceof Uint8Array) {
    call.end(body);
    return;
  }
  pipeline(body, call, (error) => {
    if (error) call.destroy(error);
  });
}

/**
 * One request over node:http or node:https, as a promise of the reply's head.
 *
 * A kept-alive connection may have been closed by the server in the meantime; such a request is sent again once,
 * on a new connection, when its body can be sent again.
 */
export function exchange(start: Starter, request: TransportRequest, options: RequestOptions, mayRetry = true): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    const call = start({ ...options, method: request.method, path: request.path, headers: headersOf(request), signal: request.signal });
    call.once('response', (reply) => {
      nameServerInErrors(reply, serverOf(options));
      resolve(reply);
    });
    call.once('error', (error: NodeJS.ErrnoException) => {
      const stale = call.reusedSocket && (error.code === 'ECONNRESET' || error.code === 'EPIPE');
      const repeatable = request.body === undefined || typeof request.body === 'string' || request.body instanceof Uint8Array;
      if (mayRetry && stale && repeatable)
        exchange(start, request, options, false).then(resolve, (again: unknown) => reject(errorOfRepeated(request.method, error, again)));
      else reject(error);
    });
    send(call, request);
  });
}

/** Like exchange(), on a connection of its own, for replies that may be `101 Switching Protocols`. */
export function exchangeUpgrade(start: Starter, request: TransportRequest, options: RequestOptions): Promise<Upgraded | IncomingMessage> {
  return new Promise((resolve, reject) => {
    const call = start({
      ...options,
      method: request.method,
      path: request.path,
      headers: headersOf(request),
      signal: request.signal,
      agent: false,
    });
    // Such a connection may be silent for hours; a peer that is gone must be noticed all the same.
    call.once('socket', (socket) => socket.setKeepAlive(true, KEEP_ALIVE_MS));
    call.once('upgrade', (reply, socket, head) => {
      nameServerInErrors(socket, serverOf(options));
      resolve({ socket, head, headers: reply.headers });
    });
    call.once('response', resolve);
    call.once('error', reject);
    send(call, request);
  });
}
