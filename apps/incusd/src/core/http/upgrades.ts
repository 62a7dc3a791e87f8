import { type IncomingMessage, type RequestListener, ServerResponse, STATUS_CODES } from 'node:http';
import type { Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import { type WebSocket, WebSocketServer } from 'ws';
import { Fault, invalid, notFound } from '@incus/base/fault.js';
import { type Caller, isTrusted } from '../access/caller.js';
import { type Credentials, recognize } from '../access/credentials.js';
import { authorize } from '../access/decide.js';
import { identify } from './identify.js';
import type { TrustStore } from '../access/trust.js';
import type { Auditor } from './auditor.port.js';
import type { MemberRouter } from '../member/member-router.js';
import type { Lifecycle } from '../lifecycle.js';
import { clock } from '../clock.js';
import { port } from '../port.js';
import { parseJson, requireBody } from './body.js';
import { answerFor, errorBody } from './fault.filter.js';
import { refuseForeignSockets, type ServerConfig } from './cross-site.js';
import type { FullDiskRequests } from './full-disk-requests.js';
import { acceptLxdHeaders } from './lxd-headers.js';
import { queryOf } from './request.js';
import { STRANGER_LIMITS, type Strangers } from './strangers.js';
import { keepWholeStream, readUpgradeBody } from './upgrade-body.js';
import { remedyFor } from './remedies/remedy-for.js';

export interface Upgrade {
  readonly caller: Caller;
  readonly params: readonly string[];
  readonly query: URLSearchParams;
  /**
   * Completes the handshake. Until then a thrown Fault is answered as an error envelope.
   * @param headers More to say in the answer.
   * @throws BadHandshake
   */
  readonly accept: (headers?: Readonly<Record<string, string>>) => Promise<WebSocket>;
  /** @throws Fault `invalid` when the request does not ask for this protocol. */
  readonly checkRaw: (protocol: string) => void;
  /** The body of a POST, which its route must read once before it accepts. @throws Fault `invalid`, `too-large` */
  readonly readJson: () => Promise<unknown>;
  /** Completes a raw upgrade (`Upgrade: sftp`) and hands over the connection with bytes already received. */
  readonly acceptRaw: (protocol: string) => Duplex;
  /** What `acceptRaw` will return, if no bytes came behind the request. Write nothing to it. */
  readonly unread?: Duplex | undefined;
}

export interface UpgradeRoute {
  /** Matches the path; its groups become `params`, decoded. */
  readonly path: RegExp;
  /** Default: GET. */
  readonly method?: 'POST';
  /** Callers we do not know are let in: the route checks a secret. */
  readonly anonymous?: boolean;
  handle(upgrade: Upgrade): Promise<void>;
}

/** What is left of a request that should have become a websocket: an answer in plain text, as clients know it. */
class BadHandshake extends Error {}

/** Connections that reach into an instance or a volume. */
const AUDITED = ['sftp', 'nbd', 'tcp'];

const PLAIN_BAD_REQUEST = 'Bad Request\n';

/** Dispatches connection upgrades, which Node keeps apart from ordinary requests. */
export class Upgrades {
  private readonly routes: UpgradeRoute[] = [];
  private readonly sockets = new WebSocketServer({ noServer: true, maxPayload: 64 * 1024 * 1024, perMessageDeflate: false });

  constructor(
    private readonly trust: TrustStore,
    private readonly lifecycle: Lifecycle,
    private readonly options: {
      readonly router?: MemberRouter;
      readonly config?: ServerConfig;
      readonly credentials?: Credentials;
      readonly auditor?: Auditor;
      readonly fullDisk?: FullDiskRequests;
      readonly strangers?: Pick<Strangers, 'admit'>;
    } = {},
  ) {}

  register(route: UpgradeRoute): void {
    this.routes.push(route);
  }

  get paths(): readonly RegExp[] {
    return this.routes.map(({ path }) => path);
  }

  /** @param otherwise Answers for paths at which there is nothing to upgrade to: there the wish is ignored, as HTTP has it. */
  async dispatch(request: IncomingMessage, socket: Duplex, head: Buffer, otherwise: RequestListener): Promise<void> {
    socket.on('error', () => socket.destroy());
    // Copying both ways listens often for its end: over TLS more than the ten times that Node warns of as a leak.
    socket.setMaxListeners(20);
    if (socket !== request.socket) keepWholeStream(socket, request.socket);
    acceptLxdHeaders(request);
    const found = this.find(request);
    if (found === undefined) return withoutUpgrade(request, socket, otherwise);
    let accepted = false;
    try {
      await recognize(this.options.credentials, request, undefined);
      // From here on the request is accepted, by a credential or a secret, or loses its connection.
      this.options.strangers?.admit(request.socket);
      if (await this.passOn(request, socket, head, found.method)) return;
      await this.handle(request, found, {
        readJson: async () => requireBody(parseJson(await readUpgradeBody(request))),
        accept: (headers = {}) => {
          accepted = true;
          const add = (lines: string[]): void => void lines.push(...Object.entries(headers).map(([name, value]) => `${name}: ${value}`));
          this.sockets.once('headers', add);
          try {
            return new Promise((resolve) => this.sockets.handleUpgrade(request, socket, head, resolve));
          } finally {
            this.sockets.off('headers', add); // the answer has been written, or the handshake refused
          }
        },
        unread: head.length === 0 && socket === request.socket ? socket : undefined,
        acceptRaw: (name) => {
          accepted = true;
          socket.write(`HTTP/1.1 101 Switching Protocols\r\nUpgrade: ${name}\r\nConnection: Upgrade\r\n\r\n`);
          if (head.length > 0) socket.unshift(head);
          return socket;
        },
      });
    } catch (error) {
      if (accepted) socket.destroy();
      else refuse(socket, error, this.options.credentials?.challenge, request.url);
    }
  }

  /** For a request that should have asked for an upgrade and did not. @returns Undefined when there is none at its path. */
  async answerPlain(request: IncomingMessage): Promise<UpgradeAnswer | undefined> {
    const found = this.find(request);
    if (found === undefined || found.method !== request.method) return undefined;
    const never = (): never => {
      throw new BadHandshake();
    };
    try {
      await this.handle(request, found, { accept: never, acceptRaw: never, readJson: never });
      return undefined;
    } catch (error) {
      return upgradeAnswer(error, request.url);
    }
  }

  /** @returns Whether it was another member's to answer. What may be asked is decided there, on the caller's behalf. */
  private async passOn(request: IncomingMessage, socket: Duplex, head: Buffer, method: Found['method']): Promise<boolean> {
    const { router, config } = this.options;
    if (router === undefined) return false;
    const caller = identify(request, undefined, this.trust);
    const node = router.targetOf(method, request.url ?? '', caller);
    if (node === undefined) return false;
    // A stranger's secret may still open an operation: who has none is turned away here.
    const path = pathOf(request);
    if (!isTrusted(caller) && !path.startsWith('/1.0/operations/')) throw new Fault('forbidden', 'not authorized');
    refuseForeignSockets(request.headers, caller, config);
    const body = method === 'POST' ? await readUpgradeBody(request) : undefined;
    await router.forwardUpgrade(request, socket, { head, body }, node, caller);
    return true;
  }

  private async handle(
    request: IncomingMessage,
    { route, method, params, path }: Found,
    { accept, acceptRaw, readJson, unread }: Pick<Upgrade, 'accept' | 'acceptRaw' | 'readJson' | 'unread'>,
  ): Promise<void> {
    const caller = identify(request, undefined, this.trust);
    await this.lifecycle.settled(path);
    this.lifecycle.admit(method, path);
    const claimsTrust = (request.headers['x-incus-authenticated'] ?? '') !== '';
    authorize(caller, { method, path, anonymous: route.anonymous === true, claimsTrust }, (project, feature) =>
      this.trust.effectiveProject(project, feature),
    );
    refuseForeignSockets(request.headers, caller, this.options.config);
    const upgrade: Upgrade = {
      caller,
      params,
      readJson,
      unread,
      query: queryOf({ url: request.url ?? '' }),
      accept: async (headers) => {
        if (!isHandshake(request)) throw new BadHandshake();
        return accept(headers);
      },
      checkRaw: (protocol) => {
        if ((request.headers.upgrade ?? '').toLowerCase() !== protocol) throw invalid('Missing or invalid upgrade header');
      },
      acceptRaw: (protocol) => {
        if (AUDITED.includes(protocol)) this.options.auditor?.opened(caller, protocol, path);
        return acceptRaw(protocol);
      },
    };
    const { fullDisk } = this.options;
    await (fullDisk === undefined ? route.handle(upgrade) : fullDisk.serveUpgrade(caller, path, () => route.handle(upgrade)));
  }

  private find(request: IncomingMessage): Found | undefined {
    const path = pathOf(request);
    for (const route of this.routes) {
      if (route.method !== undefined && route.method !== request.method) continue;
      const match = route.path.exec(path);
      const params = match?.slice(1).map(decoded);
      if (params?.every((param) => param !== undefined) === true) return { route, method: route.method ?? 'GET', path, params };
    }
    return undefined;
  }
}

/** A fragment has no business in a request; who sends one must not be judged by another path than is served. */
const pathOf = ({ url = '' }: IncomingMessage): string => url.split(/[?#]/)[0] ?? '';

interface Found {
  readonly route: UpgradeRoute;
  readonly method: 'GET' | 'POST';
  readonly path: string;
  readonly params: readonly string[];
}

/** @returns Undefined for what cannot be decoded: the router has an answer to that. */
function decoded(text: string): string | undefined {
  try {
    return decodeURIComponent(text);
  } catch {
    return undefined;
  }
}

/** RFC 6455, section 4.2.1. */
const isHandshake = ({ headers }: IncomingMessage): boolean =>
  (headers.upgrade ?? '').toLowerCase() === 'websocket' &&
  headers['sec-websocket-version'] === '13' &&
  /^[+/0-9A-Za-z]{22}==$/.test(headers['sec-websocket-key'] ?? '');

/** Node has taken the request from its server; this gives it back. Bodies are lost, so only requests without one. */
export function withoutUpgrade(request: IncomingMessage, socket: Duplex, otherwise: RequestListener): void {
  if (request.method !== 'GET' && request.method !== 'HEAD') return refuse(socket, notFound('not found'));
  const response = new ServerResponse(request);
  response.shouldKeepAlive = false;
  response.assignSocket(socket as Socket);
  response.once('finish', () => endAndClose(socket));
  otherwise(request, response as Parameters<RequestListener>[1]);
}
export const UpgradesOf = port('Upgrades');

export interface UpgradeAnswer {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Buffer;
}

function upgradeAnswer(error: unknown, url: string | undefined): UpgradeAnswer {
  const headers = { 'X-Content-Type-Options': 'nosniff' };
  if (error instanceof BadHandshake)
    return {
      status: 400,
      headers: { ...headers, 'Content-Type': 'text/plain; charset=utf-8', 'Sec-WebSocket-Version': '13' },
      body: Buffer.from(PLAIN_BAD_REQUEST),
    };
  const { status, message } = answerFor(error);
  return {
    status,
    headers: { ...headers, 'Content-Type': 'application/json' },
    body: errorBody(status, message, remedyFor(error, { url })),
  };
}

/** @param challenge How to log in: for clients whose login ran out. */
function refuse(socket: Duplex, error: unknown, challenge: Readonly<Record<string, string>> = {}, url?: string): void {
  const { status, headers, body } = upgradeAnswer(error, url);
  const lines = Object.entries({ ...headers, ...(status === 401 ? challenge : {}) }).map(([name, value]) => `${name}: ${value}\r\n`);
  socket.write(
    `HTTP/1.1 ${status} ${STATUS_CODES[status] ?? ''}\r\n${lines.join('')}Content-Length: ${body.length}\r\nConnection: close\r\n\r\n`,
  );
  endAndClose(socket, body);
}

/** The client may never close its side. */
function endAndClose(socket: Duplex, last?: Buffer): void {
  socket.end(last, () => void clock.after(STRANGER_LIMITS.lingerMs, () => socket.destroy()));
}
