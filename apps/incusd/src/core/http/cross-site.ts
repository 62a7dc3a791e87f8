import type { IncomingHttpHeaders } from 'node:http';
import { Fault } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import type { ServerConfigValues } from '@incus/api/server/server-config.js';
import { type Caller, isTrusted } from '../access/caller.js';

/** What the operator has set, at this moment. */
export type ServerConfig = () => ServerConfigValues;

/** Pages of another origin that the operator lets in: `https://ui.example.com`, `*` for any, empty for none. */
const allowedOrigin = (config: ServerConfig | undefined): string => config?.().text('core.https_allowed_origin').replace(/\/$/, '') ?? '';

/**
 * A browser shows the user's certificate with whatever a page asks for, so a page of another site could act as the user. Browsers
 * say where a request was made, and a page cannot change that.
 * @throws Fault `forbidden`
 */
export function refuseOtherSites(headers: IncomingHttpHeaders, caller: Caller, config: ServerConfig | undefined): void {
  const { origin = '', 'sec-fetch-site': site } = headers;
  // Requests of other members were judged where they came in.
  if ((site !== 'cross-site' && site !== 'same-site') || caller.identity.kind === 'member') return;
  // As browsers have it, any origin (`*`) is an offer to pages that ask without credentials.
  const allowed = allowedOrigin(config);
  const isAllowed =
    allowed === origin
      ? !isTrusted(caller) || config?.().bool('core.https_allowed_credentials') === true
      : allowed === '*' && !isTrusted(caller);
  if (origin === '' || !isAllowed) throw new Fault('forbidden', 'Forbidden Sec-Fetch-Site header value');
}

/**
 * The same for websockets, of which some browsers say no more than the origin of the page. Those of `core.https_allowed_origin` may
 * open them without `core.https_allowed_credentials`, as websockets always carry them.
 * @throws Fault `forbidden`
 */
export function refuseForeignSockets(headers: IncomingHttpHeaders, caller: Caller, config: ServerConfig | undefined): void {
  const { origin = '', 'sec-fetch-site': site } = headers;
  const { kind } = caller.identity;
  if (kind === 'member' || (origin !== '' && (origin === allowedOrigin(config) || mayOpenSockets(origin, config)))) return;
  refuseOtherSites(headers, caller, config);
  // Without a certificate there is nothing to misuse: such a caller brings the secret of an operation.
  if (origin === '' || kind === 'anonymous') return;
  // Pages come from http and https; other schemes are those of programs, such as pylxd's `ws+unix://localhost`.
  if (/^wss?(\+unix)?:/.test(origin)) return;
  // No browser reaches a unix socket, but through a proxy.
  if (kind === 'unix' && !/^Mozilla\//.test(headers['user-agent'] ?? '')) return;
  if (site === 'same-origin' || hostsAskedFor(headers).includes(hostOf(origin))) return;
  throw new Fault(
    'forbidden',
    `Pages of ${quote(origin)} may not open websockets. If your web interface is there, set core.https_allowed_websocket_origin to it`,
  );
}

/** `core.https_allowed_websocket_origin`: origins as browsers write them, names of hosts, or `*`. */
function mayOpenSockets(origin: string, config: ServerConfig | undefined): boolean {
  const allowed = config?.().text('core.https_allowed_websocket_origin') ?? '';
  return allowed.split(',').some((entry) => ['*', origin, hostOf(origin).replace(/:\d+$/, '')].includes(entry.trim()));
}

/** What the browser asked for, also where a reverse proxy passes it on. A page cannot set these headers. */
const hostsAskedFor = ({ host = '', 'x-forwarded-host': forwarded = '' }: IncomingHttpHeaders): string[] =>
  [host, ...String(forwarded).split(',')].map((name) => withoutDefaultPort(name.trim().toLowerCase()));

const withoutDefaultPort = (host: string): string => host.replace(/:(?:443|80)$/, '');

/** @returns `-`, which is no host, for an opaque origin (`null`). */
function hostOf(origin: string): string {
  try {
    return withoutDefaultPort(new URL(origin).host) || '-';
  } catch {
    return '-';
  }
}

/** What the operator allows pages of other origins (`core.https_allowed_*`), for requests that come from one. */
export function corsHeaders(values: ServerConfigValues): Readonly<Record<string, string>> {
  const headers: Record<string, string> = {};
  for (const [name, key] of [
    ['access-control-allow-origin', 'core.https_allowed_origin'],
    ['access-control-allow-methods', 'core.https_allowed_methods'],
    ['access-control-allow-headers', 'core.https_allowed_headers'],
  ] as const) {
    const value = values.text(key);
    if (value !== '') headers[name] = value;
  }
  if (values.bool('core.https_allowed_credentials')) headers['access-control-allow-credentials'] = 'true';
  return headers;
}
