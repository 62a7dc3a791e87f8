import { Agent, request as httpRequest, type ClientRequest, type IncomingMessage, type RequestOptions } from 'node:http';
import { Agent as TlsAgent, request as httpsRequest } from 'node:https';
import { X509Certificate } from 'node:crypto';
import { lookup } from 'node:dns/promises';
import { once } from 'node:events';
import { connect as tcpConnect, type Socket, type TcpSocketConnectOpts } from 'node:net';
import { pipeline, type Duplex, type Readable } from 'node:stream';
import { StringDecoder } from 'node:string_decoder';
import { connect as tlsConnect, createSecureContext, type ConnectionOptions, type SecureContext, type TLSSocket } from 'node:tls';
import { callbackify } from 'node:util';
import { withoutBrackets } from '@incus/base/host-port.js';
import { tlsFailureText, UNKNOWN_AUTHORITY } from '../tls-transport.js';
import { systemTrust } from './authorities.js';
import { PROGRESS_MIN, ProgressGuard } from './progress-guard.js';
import { NO_PROXIES, proxyFor, type ProxySettings, withEnvironment } from './proxy.js';

type Env = Readonly<Record<string, string | undefined>>;

export interface WebOptions {
  /** PEM. A server that shows exactly this one is trusted whatever its name; others need an authority as always. Empty: none. */
  readonly certificate?: string;
  /** PEM of CAs that are trusted instead of those of the system. */
  readonly authority?: string;
  /** Image servers must speak TLS 1.3, as in Incus. Many other services stop at 1.2. */
  readonly allowsTls12?: boolean;
  /** Keeps connections open for a moment, for the next request. Bodies must not be streams: a request may be sent twice. */
  readonly reusesConnections?: boolean;
  readonly proxies?: ProxySettings;
  readonly userAgent?: string;
  /** A server that says nothing for so long is given up, before its answer and within it. */
  readonly silenceMs?: number;
  readonly env?: Env;
  /** Called before each request and connection, also after a redirect. What it throws reaches the caller unchanged. */
  readonly admit?: (url: URL) => void;
  /** As `admit`, with each address of the host. Only those addresses are dialled, unless a proxy resolves the name again. */
  readonly admitAddress?: (url: URL, address: string, port: number) => void;
}

export interface WebRequest {
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | Uint8Array | Readable;
  readonly signal?: AbortSignal | undefined;
}

type Dialling = Pick<TcpSocketConnectOpts, 'lookup' | 'autoSelectFamily'>;
type Admitted = WebRequest & { readonly dialling: Dialling };

const SILENCE_MS = 30_000;
const REDIRECTS_MAX = 10;

/** Idle connections are closed before most servers would close them. */
const REUSE = { keepAlive: true, timeout: 4000 };

/**
 * Requests to web servers anywhere: through proxies, with limits to patience, and to servers that are known by their
 * certificate.
 */
export class WebClient {
  private readonly pinned: Buffer | undefined;
  private readonly proxies: ProxySettings;
  private readonly env: Env;
  private readonly silenceMs: number;
  /** By origin, when connections are reused. */
  private readonly agents = new Map<string, Agent>();

  /** @throws Error for a certificate that is none. */
  constructor(private readonly options: WebOptions = {}) {
    const { certificate = '' } = options;
    this.env = options.env ?? process.env;
    this.proxies = withEnvironment(options.proxies ?? NO_PROXIES, this.env);
    this.silenceMs = options.silenceMs ?? SILENCE_MS;
    if (certificate === '') this.pinned = undefined;
    else this.pinned = certificateBytes(certificate);
  }

  /** One exchange. Redirections are answers like others. @throws Error when there is no answer, in the words of stock clients */
  async exchange(address: string, request: WebRequest = {}): Promise<IncomingMessage> {
    const url = webUrl(address);
    this.options.admit?.(url);
    const method = request.method ?? 'GET';
    const dialling = await this.admitted(url);
    try {
      return await this.send(url, method, { ...request, dialling });
    } catch (error) {
      if (request.signal?.aborted === true) throw error;
      const verb = method.charAt(0) + method.slice(1).toLowerCase();
      const port = portOf(url);
      throw new Error(tlsFailureText(withoutLogin(url), hostOf(url), port, error as NodeJS.ErrnoException, verb), { cause: error });
    }
  }

  /** Follows redirections, but not from HTTPS to HTTP. For requests without a body. @throws Error as {@link exchange} */
  async follow(address: string, request: Omit<WebRequest, 'body'> = {}): Promise<IncomingMessage> {
    let current = address;
    for (let count = 0; count <= REDIRECTS_MAX; count++) {
      const reply = await this.exchange(current, request);
      const { location } = reply.headers;
      const isRedirect = [301, 302, 303, 307, 308].includes(reply.statusCode ?? 0);
      if (!isRedirect || location === undefined) return reply;
      reply.destroy();
      const next = new URL(location, current);
      if (current.startsWith('https:') && next.protocol !== 'https:') throw new Error(`Get "${current}": redirected to ${next.protocol}`);
      current = next.href;
    }
    throw new Error(`Get "${address}": stopped after ${REDIRECTS_MAX} redirects`);
  }

  /** A TCP connection to the host of an HTTPS URL, for a caller that speaks TLS itself. @throws Error */
  async connect(address: string, signal: AbortSignal): Promise<Duplex> {
    const url = webUrl(address);
    this.options.admit?.(url);
    const dialling = await this.admitted(url);
    const proxy = proxyFor(url, this.proxies);
    if (proxy !== undefined) return this.tunnel(proxy, url, signal);
    const socket = tcpConnect({ host: hostOf(url), port: portOf(url), signal, ...dialling });
    await once(socket, 'connect');
    return socket;
  }

  /** A name that does not resolve here is left to the proxy, or fails with that error when it is dialled. */
  private async admitted(url: URL): Promise<Dialling> {
    const { admitAddress } = this.options;
    if (admitAddress === undefined) return {};
    const found = await lookup(hostOf(url), { all: true }).catch((error: NodeJS.ErrnoException) => error);
    if (!Array.isArray(found)) return { lookup: (_host, _options, done) => process.nextTick(done, found, []) };
    for (const { address } of found) admitAddress(url, address, portOf(url));
    return { autoSelectFamily: true, lookup: (_host, _options, done) => process.nextTick(done, null, found) };
  }

  private async send(url: URL, method: string, request: Admitted): Promise<IncomingMessage> {
    const call = await this.begin(url, method, request);
    try {
      return await this.finish(call, request.body);
    } catch (error) {
      // The server closed an idle connection just when it was used again.
      const isStale = call.reusedSocket && ['ECONNRESET', 'EPIPE'].includes((error as NodeJS.ErrnoException).code ?? '');
      if (!isStale) throw error;
      return this.send(url, method, request);
    }
  }

  private async begin(url: URL, method: string, request: Admitted): Promise<ClientRequest> {
    const proxy = proxyFor(url, this.proxies);
    const headers = { ...this.commonHeaders(url), ...request.headers, ...lengthOf(request.body) };
    const agent = this.options.reusesConnections === true && this.options.admitAddress === undefined && this.agentFor(url, proxy);
    const direct = {
      method,
      headers,
      agent,
      signal: request.signal,
      host: hostOf(url),
      port: portOf(url),
      path: url.pathname + url.search,
    };
    if (url.protocol === 'http:') {
      if (proxy === undefined) return httpRequest({ ...direct, ...request.dialling });
      return this.askProxy(proxy, { ...direct, path: withoutLogin(url) }, headers);
    }
    if (agent !== false) return httpsRequest(direct);
    const tunnel = proxy === undefined ? undefined : await this.tunnel(proxy, url, request.signal);
    // Any agent, also `false`, would make the connection by itself.
    const call = httpsRequest({ ...direct, agent: undefined, createConnection: () => this.secure(url, tunnel, request.dialling) });
    call.once('error', () => tunnel?.destroy());
    return call;
  }

  private agentFor(url: URL, proxy: URL | undefined): Agent {
    const known = this.agents.get(url.origin);
    if (known !== undefined) return known;
    const agent = url.protocol === 'https:' || proxy?.protocol === 'https:' ? new TlsAgent(REUSE) : new Agent(REUSE);
    const connect = async (): Promise<TLSSocket> =>
      this.secure(url, proxy && (await this.tunnel(proxy, url, AbortSignal.timeout(this.silenceMs))));
    const createConnection = (_: unknown, done: (error: unknown, socket: TLSSocket) => void): void => callbackify(connect)(done);
    this.agents.set(url.origin, url.protocol === 'https:' ? Object.assign(agent, { createConnection }) : agent);
    return agent;
  }

  private askProxy(proxy: URL, options: RequestOptions, headers: Readonly<Record<string, string>>): ClientRequest {
    const host = hostOf(proxy);
    const whole = { ...options, host, port: portOf(proxy), headers: { ...headers, ...proxyLogin(proxy) } };
    if (proxy.protocol !== 'https:') return httpRequest(whole);
    // Without a server name, Node would check the proxy's certificate against the Host header.
    const tls = { servername: serverNameOf(host), secureContext: systemTrust(this.env, 'TLSv1.2') };
    return httpsRequest({ ...whole, ...tls });
  }

  private finish(call: ClientRequest, body: WebRequest['body']): Promise<IncomingMessage> {
    return new Promise((resolve, reject) => {
      call.setTimeout(this.silenceMs, () => call.destroy(new Error('i/o timeout')));
      call.on('error', reject);
      call.once('response', resolve);
      // Headers can trickle too, and interim responses can repeat forever.
      let isAnswered = false;
      let late: NodeJS.Timeout | undefined;
      const giveUp = (): void => void (isAnswered || call.destroy(new Error('i/o timeout')));
      call.once('finish', () => (late = setTimeout(giveUp, this.silenceMs + PROGRESS_MIN.ms).unref()));
      call.once('response', () => (isAnswered = true));
      call.once('close', () => clearTimeout(late));
      if (body === undefined || typeof body === 'string' || body instanceof Uint8Array) call.end(body);
      else pipeline(body, call, (error) => void (error && call.destroy(error)));
    });
  }

  /** Destroys the connection before anything is sent on it unless the server is one that we trust. */
  private secure(url: URL, tunnel: Duplex | undefined, dialling: Dialling = {}): TLSSocket {
    const { pinned } = this;
    const host = hostOf(url);
    const options: ConnectionOptions = {
      ...(tunnel === undefined ? { host, port: portOf(url), ...dialling } : { socket: tunnel as Socket }),
      servername: serverNameOf(host),
      host,
      secureContext: this.trust(),
      ALPNProtocols: ['http/1.1'],
      rejectUnauthorized: pinned === undefined,
    };
    const socket = tlsConnect(options);
    if (pinned !== undefined) {
      socket.prependOnceListener('secureConnect', () => {
        const shown = socket.getPeerX509Certificate();
        if (!socket.authorized && shown?.raw.equals(pinned) !== true) socket.destroy(new Error(UNKNOWN_AUTHORITY));
      });
    }
    return socket;
  }

  /** @throws Error when the proxy refuses. */
  private tunnel(proxy: URL, url: URL, signal: AbortSignal | undefined): Promise<Duplex> {
    const target = `${url.hostname}:${portOf(url)}`;
    return new Promise((resolve, reject) => {
      const call = this.askProxy(proxy, { method: 'CONNECT', path: target, agent: false, signal }, { host: target });
      call.setTimeout(this.silenceMs, () => call.destroy(new Error('i/o timeout')));
      call.once('error', reject);
      call.once('connect', (reply, socket, head) => {
        if (reply.statusCode === 200 && head.length === 0) return resolve(socket);
        socket.destroy();
        reject(new Error(`proxy answered ${reply.statusCode ?? 0} ${reply.statusMessage ?? ''}`.trim()));
      });
      call.once('response', (reply) => {
        reply.destroy();
        reject(new Error(`proxy answered ${reply.statusCode ?? 0} ${reply.statusMessage ?? ''}`.trim()));
      });
      call.end();
    });
  }

  private trust(): SecureContext {
    const { authority = '', allowsTls12 = false } = this.options;
    const minVersion = allowsTls12 || this.env['INCUS_INSECURE_TLS'] ? 'TLSv1.2' : 'TLSv1.3';
    return authority === '' ? systemTrust(this.env, minVersion) : createSecureContext({ ca: authority, minVersion });
  }

  private commonHeaders(url: URL): Record<string, string> {
    const { userAgent } = this.options;
    const login: Record<string, string> = url.username === '' ? {} : { authorization: basicLogin(url) };
    return { host: url.host, ...(userAgent === undefined ? {} : { 'user-agent': userAgent }), ...login };
  }
}

/** The whole body as text. @throws Error when it is longer than `bytesMax` */
export async function readText(reply: IncomingMessage, bytesMax: number): Promise<string> {
  // Decoded piece by piece: a long text would otherwise block the thread.
  const decoder = new StringDecoder();
  let text = '';
  let bytes = 0;
  for await (const chunk of new ProgressGuard().watch(reply)) {
    bytes += chunk.length;
    if (bytes > bytesMax) {
      reply.destroy();
      throw new Error(`The reply is larger than ${bytesMax} bytes`);
    }
    text += decoder.write(chunk);
  }
  return text + decoder.end();
}

function webUrl(address: string): URL {
  if (!URL.canParse(address)) throw new Error(`Invalid URL "${address}"`);
  const url = new URL(address);
  if (url.protocol !== 'https:' && url.protocol !== 'http:') throw new Error(`Unsupported scheme in URL "${address}"`);
  return url;
}

function certificateBytes(pem: string): Buffer {
  try {
    return new X509Certificate(pem).raw;
  } catch (cause) {
    throw new Error('Invalid certificate', { cause });
  }
}

const hostOf = (url: URL): string => withoutBrackets(url.hostname);
const portOf = (url: URL): number => (url.port !== '' ? Number(url.port) : url.protocol === 'https:' ? 443 : 80);
/** IP addresses have no name to ask for. */
const serverNameOf = (host: string): string => (/^[\d.]+$|:/.test(host) ? '' : host);
const proxyLogin = (proxy: URL): Record<string, string> => (proxy.username === '' ? {} : { 'proxy-authorization': basicLogin(proxy) });
const basicLogin = ({ username, password }: URL): string =>
  `Basic ${Buffer.from(`${decodeURIComponent(username)}:${decodeURIComponent(password)}`).toString('base64')}`;

/** Passwords are in nobody's message and not on the wire to a proxy. */
export function withoutLogin(url: URL): string {
  const plain = new URL(url);
  plain.username = plain.password = '';
  return plain.href;
}

function lengthOf(body: WebRequest['body']): Record<string, string> {
  if (typeof body !== 'string' && !(body instanceof Uint8Array)) return {};
  return { 'content-length': String(Buffer.byteLength(body)) };
}
