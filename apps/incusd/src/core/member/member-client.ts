import { X509Certificate, createHash } from 'node:crypto';
import { Agent, request as httpsRequest, type RequestOptions } from 'node:https';
import type { ClientRequest, IncomingMessage } from 'node:http';
import type { Duplex } from 'node:stream';
import { createSecureContext, type SecureContext, type TLSSocket } from 'node:tls';
import { WebSocket } from 'ws';
import { Fault } from '@incus/base/fault.js';
import { withoutBrackets } from '@incus/base/host-port.js';
import { receivedRefusal, type Relayed } from '@incus/base/standard-refusal.js';
import { codeOfStatus } from '@incus/client/api-error.js';
import { mendedBy, type Remedy } from '@incus/base/remedy.js';
import { clock } from '../clock.js';
import { type ServerCertificate, tlsOptionsOf } from './certificate.js';
import { DiskStalled, type Liveness } from './failure-detector.js';
import { type CallName, internalRequest, type ReplyOf, type RequestOf } from './internal-calls.js';
import { arrivalOf, isReading, onceSecure, unanswered } from './unanswered.js';

/** Time to connect and to be answered, unless the caller says otherwise. */
const TIMEOUT_MS = 10_000;

/** The cause of the Fault for a member that took the request and did not answer. */
export class NoAnswerInTime extends Error {
  constructor() {
    super('no answer in time');
  }
}

interface Asked {
  readonly sent: ClientRequest;
  readonly answered: Promise<IncomingMessage>;
  /** What it means that there is no answer, or half of one. */
  readonly failure: (cause: unknown) => Fault;
}

export interface MemberRequest {
  readonly method: string;
  /** With its query. */
  readonly path: string;
  /** A Buffer is sent as it is, anything else as JSON. */
  readonly body?: unknown;
  readonly headers?: Readonly<Record<string, string>>;
  readonly timeoutMs?: number;
  /** Doing it twice does no harm. Without it: only reading is. */
  readonly isRepeatable?: boolean;
}

export type CallOptions = Pick<MemberRequest, 'headers' | 'timeoutMs'>;

/** Talks to the API of another member, each showing the other who it is. */
export class MemberClient {
  private readonly agent: Agent;
  private readonly accepted: () => readonly string[];

  /**
   * @param address `host:port`, IPv6 in brackets.
   * @param shown PEM of the certificate that the other shows, the cluster's; or the fingerprints that may be its.
   * @param liveness Of a member whose heartbeats are heard here.
   * @param whom The subject of errors about it.
   */
  constructor(
    private readonly address: string,
    shown: string | (() => readonly string[]),
    identity: ServerCertificate,
    private readonly liveness?: Liveness,
    private readonly whom = `The server at ${address}`,
  ) {
    const only = typeof shown === 'string' ? [fingerprintOfDer(new X509Certificate(shown).raw)] : [];
    this.accepted = typeof shown === 'string' ? () => only : shown;
    // Judged by fingerprint below: names and authorities mean nothing for self-signed certificates.
    this.agent = new Agent({ keepAlive: true, secureContext: contextOf(identity), rejectUnauthorized: false });
  }

  /** @throws Fault `unavailable` when it cannot be reached, `unknown-outcome` when it may have done it, else the kind its answer stands for. */
  json<T>(call: MemberRequest): Promise<T> {
    return this.acrossRestart(call.path, () => this.jsonNow<T>(call));
  }

  /**
   * Holds an exchange while the member restarts, and repeats one that the restart kept from arriving. Exchanges about an operation
   * are tried at once: the stopping daemon waits for its operations, and they may wait for these. All others fail at once while the
   * member's disk is stalled.
   * @param mayRepeat Asked after a failure that did nothing on the member.
   */
  async acrossRestart<T>(path: string, exchange: () => Promise<T>, mayRepeat = (): boolean => true): Promise<T> {
    const { liveness } = this;
    const isNewWork = !path.startsWith('/1.0/operations/');
    if (isNewWork && liveness?.isStalled() === true) throw unanswered(this.whom, true, false, new DiskStalled());
    if (isNewWork && liveness?.isExpected() === true) await liveness.whenBack();
    try {
      return await exchange();
    } catch (error) {
      const isUnreached = error instanceof Fault && error.kind === 'unavailable' && error.cause !== undefined;
      if (!isUnreached || liveness?.isExpected() !== true || !mayRepeat()) throw error;
      await liveness.whenBack();
      return exchange();
    }
  }

  private async jsonNow<T>(call: MemberRequest, mayRepeat = call.isRepeatable ?? isReading(call.method)): Promise<T> {
    const { sent, answered, failure } = this.ask(call);
    // All of it: an answer that begins and does not go on is none.
    const timer = clock.after(call.timeoutMs ?? TIMEOUT_MS, () => sent.destroy(new NoAnswerInTime()));
    try {
      return contentOf<T>(await answered.then(async (response) => ({ status: response.statusCode ?? 0, text: await readText(response) })));
    } catch (error) {
      const fault = failure(error);
      if (!mayRepeat || !sent.reusedSocket || !isHangUp(fault.cause)) throw fault;
    } finally {
      clearTimeout(timer);
    }
    // The member may have closed the idle connection just as the request went out.
    this.closeIdle();
    return this.jsonNow(call, false);
  }

  /** @throws Fault as {@link json} */
  call<Name extends CallName>(name: Name, request: RequestOf<Name>, options: CallOptions = {}): Promise<ReplyOf<Name>> {
    return this.json<ReplyOf<Name>>({ ...options, ...internalRequest(name, request) });
  }

  /**
   * An answer whose body is not JSON, to be read by the caller.
   * @param call.timeoutMs Longest pause between two pieces of it.
   * @throws Fault as {@link json}
   */
  stream(call: MemberRequest): Promise<IncomingMessage> {
    return this.acrossRestart(call.path, () => this.streamNow(call));
  }

  private async streamNow(call: MemberRequest): Promise<IncomingMessage> {
    const { sent, answered } = this.ask(call);
    sent.setTimeout(call.timeoutMs ?? TIMEOUT_MS, () => sent.destroy(new NoAnswerInTime()));
    const response = await answered;
    const status = response.statusCode ?? 0;
    if (status < 400) return response;
    throw faultOf(status, parse(await readText(response)));
  }

  /** A websocket, open. @throws Fault `unavailable` when it cannot be reached, or `internal` when it is refused */
  webSocket(path: string): Promise<WebSocket> {
    return this.acrossRestart(path, () => this.webSocketNow(path));
  }

  private webSocketNow(path: string): Promise<WebSocket> {
    const socket = new WebSocket(`wss://${this.address}${path}`, {
      agent: this.agent,
      handshakeTimeout: TIMEOUT_MS,
      perMessageDeflate: false,
      // Masks protect proxies that read the traffic, and none can between members. With zeros, both ends skip a pass over each byte.
      generateMask: (mask) => void mask.fill(0),
    });
    return new Promise((resolve, reject) => {
      const fail = (cause: Error): void => {
        socket.on('error', () => undefined);
        socket.terminate();
        reject(unanswered(this.whom, true, false, cause));
      };
      socket.once('error', fail);
      socket.once('upgrade', (response) => {
        try {
          this.checkPeer(response.socket as TLSSocket);
        } catch (error) {
          fail(error as Error);
        }
      });
      socket.once('open', () => {
        // Frames that arrive before someone listens would be lost.
        socket.pause();
        socket.off('error', fail);
        socket.on('error', () => socket.terminate());
        resolve(socket);
      });
    });
  }

  /** A request whose body is still to be written. It ends with an error when somebody else answers, and when the member is given up on. */
  request(method: string, path: string, headers: RequestOptions['headers']): ClientRequest {
    // What is written to a connection whose other end stands still is done when that goes on: only a new one tells in time.
    // A member that restarts is about to close its idle connections.
    if (this.liveness?.isSilent() === true || this.liveness?.isExpected() === true) this.closeIdle();
    const sent = httpsRequest(this.options(method, path, headers));
    this.liveness?.endWith(sent);
    onceSecure(sent, (socket) => {
      try {
        this.checkPeer(socket);
      } catch (error) {
        sent.destroy(error as Error);
      }
    });
    return sent;
  }

  /** For a connection that one of its requests became. */
  endWithMember(connection: Duplex): void {
    this.liveness?.endWithSilence(connection);
  }

  /** The options with which a request to this member is made. */
  options(method: string, path: string, headers: RequestOptions['headers']): RequestOptions {
    const { hostname, port } = new URL(`https://${this.address}`);
    return { method, path, headers, hostname: withoutBrackets(hostname), port: port === '' ? 443 : Number(port), agent: this.agent };
  }

  /** @throws Fault `unavailable` when whoever answers is somebody else. */
  checkPeer(socket: TLSSocket): void {
    const shown = (socket.getPeerCertificate(false) as { raw?: Buffer } | null)?.raw;
    if (shown === undefined || this.accepted().includes(fingerprintOfDer(shown))) return;
    throw new Fault('unavailable', `The server at ${this.address} does not use the cluster certificate`);
  }

  closeIdle(): void {
    for (const idle of Object.values(this.agent.freeSockets).flat()) idle?.destroy();
  }

  close(): void {
    this.agent.destroy();
  }

  private ask({ method, path, body, headers = {}, isRepeatable = isReading(method) }: MemberRequest): Asked {
    const content = body === undefined || Buffer.isBuffer(body) ? body : JSON.stringify(body);
    const type = Buffer.isBuffer(body) ? 'application/octet-stream' : 'application/json';
    const sent = this.request(method, path, { ...headers, ...(content === undefined ? {} : { 'content-type': type }) });
    const mayHaveArrived = arrivalOf(sent);
    const failure = (cause: unknown): Fault => unanswered(this.whom, isRepeatable, mayHaveArrived(), cause);
    const answered = new Promise<IncomingMessage>((resolve, reject) => {
      sent.on('error', (cause) => reject(failure(cause)));
      sent.once('response', resolve);
    });
    sent.end(content);
    return { sent, answered, failure };
  }
}

const isHangUp = (cause: unknown): boolean => ['ECONNRESET', 'EPIPE'].includes((cause as NodeJS.ErrnoException | undefined)?.code ?? '');

/** By fingerprint. The key is parsed once, instead of for each connection. */
const contexts = new Map<string, SecureContext>();

function contextOf(identity: ServerCertificate): SecureContext {
  const context = contexts.get(identity.fingerprint) ?? createSecureContext(tlsOptionsOf(identity));
  contexts.set(identity.fingerprint, context);
  return context;
}

const fingerprintOfDer = (der: Buffer): string => createHash('sha256').update(der).digest('hex');

async function readText(response: IncomingMessage): Promise<string> {
  const chunks: Buffer[] = [];
  for await (const chunk of response) chunks.push(chunk as Buffer);
  return Buffer.concat(chunks).toString('utf8');
}

interface Envelope extends Remedy, Relayed {
  readonly metadata?: unknown;
  readonly error?: unknown;
  readonly error_code?: unknown;
}

/** @throws Fault with what the member refused, or failed of. */
function contentOf<T>({ status: head, text }: { readonly status: number; readonly text: string }): T {
  const envelope = parse(text);
  // Who waits for an operation is answered before it has ended: whether it failed is in the body only.
  const status = Number(envelope.error_code ?? 0) || head;
  if (status >= 400) throw faultOf(status, envelope);
  return envelope.metadata as T;
}

function parse(text: string): Envelope {
  try {
    return JSON.parse(text) as Envelope;
  } catch {
    throw new Fault('unavailable', 'The member returned invalid JSON');
  }
}

const faultOf = (status: number, { error, ...remedy }: Envelope): Fault =>
  new Fault(codeOfStatus(status), typeof error === 'string' ? error : `The member returned status ${status}`, {
    ...mendedBy(remedy),
    ...receivedRefusal(remedy),
  });
