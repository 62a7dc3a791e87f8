import type { IncomingMessage, ServerResponse } from 'node:http';

/**
 * Call it before the headers of a response are sent. With `Connection: close`, which the stock client sends, Node closes the socket right
 * after the response. A client that is still uploading then reports a broken pipe instead of our error. So the socket stays open until the
 * body has ended or the client hangs up. `core/http/strangers.ts` limits that time for unknown clients.
 */
export function lingerAfterRefusal(request: IncomingMessage, response: ServerResponse, status: number): void {
  if (status < 400 || request.complete || request.headers.connection?.toLowerCase() !== 'close') return;
  const { socket } = response;
  response.shouldKeepAlive = true;
  response.once('finish', () => {
    if (request.complete) socket?.end();
    else request.resume().once('end', () => socket?.end());
  });
}
