import type { IncomingHttpHeaders, IncomingMessage } from 'node:http';
import type { Duplex, Readable } from 'node:stream';
import type { InstancePortForwardPost } from '@incus/api/instances/port-forward.js';
import type { Envelope } from '@incus/api/values/envelope.js';
import type { Operation } from '@incus/api/server/operation.js';
import type { Server } from '@incus/api/server/server.js';
import { ApiError } from './api-error.js';
import { EventStream } from './event-stream.js';
import { warningsOf } from './reply-warnings.js';
import { RunningOperation } from './running-operation.js';
import type { CallOptions, Query, Reply, Versioned } from './calls.js';
import { appendQuery } from './calls.js';
import type { Transport, Upgraded } from './transport.js';
import { isUpgraded } from './transport.js';
import type { WebSocketConnection } from './websocket.js';
import { WANT_IDS_HEADER } from '@incus/api/values/object-ids.js';
import type { SeenObjects } from './seen-objects.js';

export interface ClientOptions {
  readonly project?: string | undefined;
  /** Cluster member that should answer. */
  readonly target?: string | undefined;
  readonly userAgent?: string | undefined;
  /** Sent with every request; OIDC puts its token here. */
  readonly headers?: Readonly<Record<string, string>> | undefined;
  /** Called for each warning on a successful reply, for example when a cluster member could not apply the change. */
  readonly onWarning?: ((text: string) => void) | undefined;
  /** Called whenever the server has accepted a request other than GET or HEAD. */
  readonly onWrite?: (() => void) | undefined;
  /** A request about one of these objects fails if a different one has its name. */
  readonly seen?: SeenObjects | undefined;
  /** Whether the objects that are read now are added to `seen`. */
  readonly isLooking?: (() => boolean) | undefined;
  /** Collects the body of an envelope. Set it to limit what a server that you do not trust can send. */
  readonly readEnvelope?: ((reply: IncomingMessage) => Promise<Buffer>) | undefined;
}

export { path } from './calls.js';
export type { CallOptions, Query, Reply, Versioned } from './calls.js';

const isStream = (body: unknown): body is Readable => typeof body === 'object' && body !== null && 'pipe' in body;

/** Collects a whole reply body. For envelopes and small files only. */
export async function readBody(reply: IncomingMessage): Promise<Buffer> {
  const chunks: Buffer[] = [];
  for await (const chunk of reply) chunks.push(chunk as Buffer);
  return Buffer.concat(chunks);
}

/**
 * Client of one Incus server, in one project.
 *
 * Paths given to its methods start with `/1.0`. Nothing is sent before the first call; `server()` is fetched once and
 * kept, so that checks of extensions cost one request per process.
 */
export class IncusClient {
  private serverInfo: Promise<Server> | undefined;

  constructor(
    readonly transport: Transport,
    readonly options: ClientOptions = {},
  ) {}

  /** Empty means the server's default. */
  get project(): string {
    return this.options.project ?? '';
  }

  get target(): string {
    return this.options.target ?? '';
  }

  useProject(project: string): IncusClient {
    return this.derive({ ...this.options, project });
  }

  useTarget(target: string): IncusClient {
    return this.derive({ ...this.options, target });
  }

  private derive(options: ClientOptions): IncusClient {
    const client = new IncusClient(this.transport, options);
    client.serverInfo = this.serverInfo;
    return client;
  }

  /** `GET /1.0`, fetched once. */
  server(): Promise<Server> {
    this.serverInfo ??= this.get<Server>('/1.0').then((server) => withDefaults(server.value));
    return this.serverInfo;
  }

  async hasExtension(name: string): Promise<boolean> {
    return (await this.server()).api_extensions.includes(name);
  }

  /** @throws Error in the words of stock clients when the server lacks the extension. */
  async requireExtension(name: string): Promise<void> {
    if (!(await this.hasExtension(name))) throw new Error(`The server is missing the required "${name}" API extension`);
  }

  async isClustered(): Promise<boolean> {
    return (await this.server()).environment?.server_clustered ?? false;
  }

  async get<T>(url: string, options?: CallOptions): Promise<Versioned<T>> {
    const reply = await this.call<T>('GET', url, options);
    this.options.seen?.add(reply.envelope.x_ids);
    return { value: reply.envelope.metadata, etag: reply.etag };
  }

  async put(url: string, body: unknown, options?: CallOptions): Promise<void> {
    await this.call('PUT', url, { ...options, body });
  }

  async patch(url: string, body: unknown, options?: CallOptions): Promise<void> {
    await this.call('PATCH', url, { ...options, body });
  }

  post<T = unknown>(url: string, body?: unknown, options?: CallOptions): Promise<Reply<T>> {
    return this.call<T>('POST', url, { ...options, body });
  }

  async delete(url: string, options?: CallOptions): Promise<void> {
    await this.call('DELETE', url, options);
  }

  /** Starts background work. Pass `events` from events() to be told about progress; waiting works without. */
  async operation(
    method: string,
    url: string,
    body?: unknown,
    options?: CallOptions & { events?: EventStream },
  ): Promise<RunningOperation> {
    const reply = await this.call<Operation>(method, url, { ...options, body });
    return new RunningOperation(this, reply.envelope.metadata, options?.events);
  }

  /** Adds project and target, sends, and checks the envelope. */
  call<T>(method: string, url: string, options: CallOptions = {}): Promise<Reply<T>> {
    return this.raw<T>(method, this.withContext(url, options.query), options);
  }

  /** Like call() for a finished URL: neither project nor target are added. */
  async raw<T>(method: string, url: string, options: CallOptions = {}): Promise<Reply<T>> {
    const reply = await this.send(method, url, options);
    return parseEnvelope<T>(reply, await (this.options.readEnvelope ?? readBody)(reply), `${this.transport.baseUrl}${url}`);
  }

  /** For replies that are not envelopes: files, logs, exports. An error envelope is thrown as such. */
  async stream(method: string, url: string, options: CallOptions = {}): Promise<IncomingMessage> {
    const fullUrl = this.withContext(url, options.query);
    const reply = await this.send(method, fullUrl, options);
    if (reply.statusCode === 200) return reply;
    parseEnvelope(reply, await (this.options.readEnvelope ?? readBody)(reply), `${this.transport.baseUrl}${fullUrl}`);
    throw new ApiError(reply.statusCode ?? 0, `Failed to fetch ${this.transport.baseUrl}${fullUrl}: ${statusLine(reply)}`);
  }

  async websocket(
    url: string,
    query?: Query,
    options: { readonly onHeaders?: (headers: IncomingHttpHeaders) => void } = {},
  ): Promise<WebSocketConnection> {
    // Most commands need no websocket; its module brings node:crypto along, which costs milliseconds at every start.
    const { acceptsKey, upgradeHeaders, WebSocketConnection: Connection } = await import('./websocket.js');
    const { key, headers } = upgradeHeaders();
    const fullUrl = appendQuery(url, query ?? {});
    const upgraded = await this.upgradeAt(fullUrl, headers);
    if (!acceptsKey(upgraded, key)) throw new Error('websocket: bad handshake');
    options.onHeaders?.(upgraded.headers);
    return new Connection(upgraded.socket, upgraded.head);
  }

  /** Takes the connection out of HTTP, for example for `sftp`. */
  upgrade(url: string, protocol: string, headers: Readonly<Record<string, string>> = {}): Promise<Upgraded> {
    return this.upgradeAt(this.withContext(url, {}), { connection: 'Upgrade', upgrade: protocol, ...headers });
  }

  /** A TCP connection that the server makes inside an instance. Needs the extension `instance_port_forward`. */
  async connectPort(instance: string, target: InstancePortForwardPost): Promise<Duplex> {
    const url = this.withContext(`/1.0/instances/${encodeURIComponent(instance)}/port-forward`);
    const headers = { connection: 'Upgrade', upgrade: 'tcp', 'content-type': 'application/json' };
    const { socket, head } = await this.upgradeAt(url, headers, JSON.stringify(target));
    socket.allowHalfOpen = true;
    if (head.length > 0) socket.unshift(head);
    return socket;
  }

  /** Opens `/1.0/events`. Close it when done: an open stream keeps the process alive. */
  async events(options: { types?: readonly string[]; allProjects?: boolean } = {}): Promise<EventStream> {
    return new EventStream(await this.websocket('/1.0/events', this.eventQuery(options)));
  }

  /** What an event stream of this project and member is asked for with. */
  eventQuery(options: { readonly types?: readonly string[]; readonly allProjects?: boolean }): Query {
    return {
      type: options.types === undefined || options.types.length === 0 ? undefined : options.types.join(','),
      'all-projects': options.allProjects ? 'true' : undefined,
      project: options.allProjects || this.project === '' ? undefined : this.project,
      target: this.target === '' ? undefined : this.target,
    };
  }

  close(): void {
    this.transport.close();
  }

  withContext(url: string, query: Query = {}): string {
    const has = (name: string): boolean => query[name] !== undefined || new RegExp(`[?&]${name}=`).test(url);
    const target = this.target !== '' && !has('target') ? { target: this.target } : {};
    const project = this.project !== '' && !has('project') && !has('all-projects') ? { project: this.project } : {};
    return appendQuery(url, { ...query, ...target, ...project });
  }

  private async upgradeAt(url: string, headers: Readonly<Record<string, string>>, body?: string): Promise<Upgraded> {
    const request = body === undefined ? { method: 'GET' } : { method: 'POST', body };
    const reply = await this.transport.upgrade({ ...request, path: url, headers: { ...this.commonHeaders(), ...headers } });
    if (isUpgraded(reply)) return reply;
    parseEnvelope(reply, await (this.options.readEnvelope ?? readBody)(reply), `${this.transport.baseUrl}${url}`);
    throw new ApiError(reply.statusCode ?? 0, `Dialing failed: expected status code 101 got ${String(reply.statusCode)}`);
  }

  private async send(method: string, url: string, options: CallOptions): Promise<IncomingMessage> {
    const { body } = options;
    const headers: Record<string, string> = { ...this.commonHeaders(), ...this.options.seen?.headersFor(url, body) };
    if (this.options.isLooking?.() === true) headers[WANT_IDS_HEADER] = '1';
    if (options.etag) headers['if-match'] = options.etag;
    let payload: string | Uint8Array | Readable | undefined;
    if (body instanceof Uint8Array || isStream(body)) {
      payload = body;
      headers['content-type'] = 'application/octet-stream';
    } else if (body !== undefined) {
      payload = `${JSON.stringify(body)}\n`;
      headers['content-type'] = 'application/json';
    }
    for (const [name, value] of Object.entries(options.headers ?? {})) {
      if (value === '') delete headers[name];
      else headers[name] = value;
    }
    const reply = await this.transport.request({ method, path: url, headers, body: payload, signal: options.signal });
    if ((reply.statusCode ?? 0) >= 400) return reply;
    for (const text of warningsOf(reply.headers)) this.options.onWarning?.(text);
    if (method !== 'GET' && method !== 'HEAD') this.options.onWrite?.();
    return reply;
  }

  private commonHeaders(): Record<string, string> {
    return { ...(this.options.userAgent === undefined ? {} : { 'user-agent': this.options.userAgent }), ...this.options.headers };
  }
}

const statusLine = (reply: IncomingMessage): string => `${String(reply.statusCode)} ${reply.statusMessage ?? ''}`.trim();

function parseEnvelope<T>(reply: IncomingMessage, body: Buffer, url: string): Reply<T> {
  let envelope: Envelope<T>;
  try {
    envelope = JSON.parse(body.toString()) as Envelope<T>;
  } catch (error) {
    if (reply.statusCode !== 200) throw new ApiError(reply.statusCode ?? 0, `Failed to fetch ${url}: ${statusLine(reply)}`);
    throw new NotJsonError(body, error);
  }
  if (envelope.type === 'error') throw new ApiError(reply.statusCode ?? envelope.error_code, envelope.error, envelope);
  return { envelope, etag: headerText(reply, 'etag'), location: headerText(reply, 'location') };
}

/** A successful reply that is not an envelope, such as metrics. The body is kept for callers who expected that. */
export class NotJsonError extends Error {
  override readonly name = 'NotJsonError';

  constructor(
    readonly body: Buffer,
    cause: unknown,
  ) {
    super('invalid JSON in the reply', { cause });
  }
}

function headerText(reply: IncomingMessage, name: string): string {
  const value = reply.headers[name];
  return typeof value === 'string' ? value : '';
}

function withDefaults(server: Server): Server {
  if (!server.public && (server.auth_methods ?? []).length === 0) return { ...server, auth_methods: ['tls'] };
  return server;
}
