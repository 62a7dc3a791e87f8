import type { IncomingMessage, ServerResponse } from 'node:http';

/** A page cannot remove `Sec-Fetch-Dest`. Browsers that do not send it all call themselves Mozilla. */
const isBrowser = ({ headers }: IncomingMessage): boolean =>
  headers['sec-fetch-dest'] !== undefined || headers['user-agent']?.startsWith('Mozilla/') === true;

/**
 * The API delivers files, logs and exports of tenants and guests from the origin of the web console. With these headers a browser
 * neither loads a reply as a script or style sheet, nor runs or frames it as a page of that origin. Other clients get what Incus sends.
 *
 * They are set on Node's response, so they also reach replies that bypass Fastify: files, and replies forwarded from other members.
 */
export function makeInert(request: IncomingMessage, response: ServerResponse): void {
  if (!isBrowser(request)) return;
  response.setHeader('x-content-type-options', 'nosniff');
  response.setHeader('content-security-policy', "default-src 'none'; frame-ancestors 'none'; sandbox allow-downloads");
}
