/** The latest requests of all routes, in a ring in the memory of each worker. The daemon reads it only when a user asks. */
import type { RouteLogEntry } from '@incus/api/ingress/route.js';

export type LoggedRequest = Omit<RouteLogEntry, 'location'>;

/** About 30,000 requests. */
export const LOG_BYTES = 4 * 1024 ** 2;

/** A request by the shortcut has only the second variable of each pair. HAProxy escapes the path, and no other field has a space. */
export const REQUEST_LOG_FORMAT =
  '%[var(txn.id)]/%[var(txn.to),field(4,|)] %[date(0,ms)] %[var(txn.client)]/%[var(sess.client)] %[var(txn.host)]/%[var(sess.name)] %ST %B %Ta %ts %HM %HPO';
export const CONNECTION_LOG_FORMAT = '%[var(txn.id)]/- %[date(0,ms)] %[src]/- %[var(txn.name)]/- 0 %B %Tt %ts TLS -';

const firstOf = (pair: string): string => pair.split('/').find((one) => one !== '-') ?? '';

/** By HAProxy's letters for who has ended the request, and in which phase. */
function problemOf([who, phase]: string, method: string): string {
  if (who === 'C' || who === 'c') return method === 'TLS' ? '' : 'The visitor has left';
  if (who === 'P' && phase === 'R' && method === 'TLS') return 'The visitor is not allowed, or there is no backend';
  if (who === 'P' && phase === 'H') return 'The response of the backend is invalid';
  if (who !== 'S' && who !== 's') return '';
  if (phase === 'C') return 'The backend has accepted no connection';
  return who === 's' ? 'The backend was silent for too long' : 'The backend has closed the connection';
}

/** @param id Of the route. @returns In the order of their ends. */
export function requestsIn(ring: string, id: string, limit: number): LoggedRequest[] {
  const lines = ring.match(new RegExp(String.raw`^(?:${id}/\S+|-/${id}) \d{13} \S+ \S+ -?\d+ \d+ -?\d+ .*`, 'gm')) ?? [];
  return lines.slice(-limit).map((line) => {
    const [, endMs, client = '', host = '', status, bytes, duration, ending = '', method = '', path = ''] = line.split(' ');
    const duration_ms = Math.max(Number(duration), 0);
    return {
      time: new Date(Number(endMs) - duration_ms).toISOString(),
      client: firstOf(client),
      method,
      host: firstOf(host),
      path: path === '-' ? '' : path.replace(/#([\dA-F]{2})/g, '%$1'),
      status: Math.max(Number(status), 0),
      bytes: Number(bytes),
      duration_ms,
      problem: problemOf(ending, method),
    };
  });
}
