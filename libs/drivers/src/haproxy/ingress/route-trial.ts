/** Sends a real request to this member's proxy, as a visitor would. */
import { hash } from 'node:crypto';
import { once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:http';
import { connect, type Socket as Connection } from 'node:net';
import { connect as connectTls, type TLSSocket } from 'node:tls';
import { DEFAULT_HOST } from '@incus/api/ingress/route-config.js';
import { TRIAL_HEADER } from './config-words.js';
import type { Socket } from './listeners.js';

export const TRIAL_MS = 5_000;
const BODY_MAX = 2_000;

/** What nginx, Apache and Go say to plain HTTP on a port for TLS. */
const ASKS_FOR_TLS = /sent to HTTPS port|plain HTTP to an SSL-enabled|HTTP request to an HTTPS server/;

export interface TriedRoute {
  readonly host: string;
  readonly path: string;
  readonly isPassthrough: boolean;
}

export interface TrialResult {
  /** `untried`: visitors do not reach this member. `closed`: the connection has ended without a response. */
  readonly outcome: 'answered' | 'untried' | 'closed' | 'silent' | 'needs-tls' | 'loop';
  /** 0 without a response, and for TLS that is passed through. */
  readonly status: number;
}

export interface Entrance extends Socket {
  /** Lets the request pass the list and password of its route. See {@link trialToken}. */
  readonly token: string;
  readonly needsProxyLine: boolean;
}

/** It fits only one route, because a backend that ends TLS itself can get to see it. */
export const trialToken = (secret: string, routeId: string): string => hash('sha256', secret + routeId).toUpperCase();

export const loopbackFor = (address: string): string => (address.includes(':') ? '::1' : '127.0.0.1');

export async function tryRoute(entrance: Entrance, route: TriedRoute): Promise<TrialResult> {
  const signal = AbortSignal.timeout(TRIAL_MS);
  const name = route.host === DEFAULT_HOST ? 'incus-route-check.invalid' : route.host.replace('*', 'incus-route-check');
  const connection = connect({ host: entrance.address, port: entrance.port, localAddress: loopbackFor(entrance.address), signal });
  try {
    const secured = await handshake(connection, name, entrance.needsProxyLine, signal);
    return route.isPassthrough ? { outcome: 'answered', status: 0 } : await ask(secured, name, route.path, entrance, signal);
  } catch (error) {
    // A backend that refuses the name has been reached.
    if (route.isPassthrough && /^ERR_SSL_.*ALERT|UNRECOGNIZED_NAME/.test((error as NodeJS.ErrnoException).code ?? ''))
      return { outcome: 'answered', status: 0 };
    return { outcome: signal.aborted ? 'silent' : 'closed', status: 0 };
  } finally {
    connection.on('error', () => undefined).destroy();
  }
}

async function handshake(socket: Connection, servername: string, needsProxyLine: boolean, signal: AbortSignal): Promise<TLSSocket> {
  await once(socket, 'connect');
  if (needsProxyLine) socket.write('PROXY TCP4 127.0.0.1 127.0.0.1 1 443\r\n');
  // The check `certificate` judges that.
  const secured = connectTls({ socket, servername, rejectUnauthorized: false }).on('error', () => undefined);
  await once(secured, 'secureConnect', { signal });
  return secured;
}

async function ask(socket: TLSSocket, host: string, path: string, entrance: Entrance, signal: AbortSignal): Promise<TrialResult> {
  const headers = { host: `${host}:${entrance.port}`, accept: '*/*', 'user-agent': 'incus-route-check', [TRIAL_HEADER]: entrance.token };
  const sent = request({ path, headers, signal, maxHeaderSize: 64 * 1024, createConnection: () => socket });
  const [response] = (await once(sent.on('error', () => undefined).end(), 'response')) as [IncomingMessage];
  const {
    statusCode: status = 0,
    headers: { location = '', 'set-cookie': cookies },
  } = response.on('error', () => undefined);
  const url = `https://${host}${path}`;
  const isToItself = status >= 300 && status < 400 && URL.canParse(location, url) && location !== '' && new URL(location, url).href === url;
  if (isToItself && cookies === undefined) return { outcome: 'loop', status };
  return { outcome: status === 400 && ASKS_FOR_TLS.test(await startOf(response)) ? 'needs-tls' : 'answered', status };
}

async function startOf(response: IncomingMessage): Promise<string> {
  let text = '';
  for await (const chunk of response) if ((text += String(chunk)).length > BODY_MAX) break;
  return text;
}
