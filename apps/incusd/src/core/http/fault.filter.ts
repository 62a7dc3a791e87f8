import { Catch, HttpException, type ArgumentsHost, type ExceptionFilter } from '@nestjs/common';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { Fault, isEveryday, type FaultKind, publicMessageOn } from '@incus/base/fault.js';
import { InvariantError } from '@incus/base/invariant.js';
import type { Remedy } from '@incus/base/remedy.js';
import { relayedRefusal } from '@incus/base/standard-refusal.js';
import { errorEnvelope } from '@incus/api/values/envelope.js';
import type { Store } from '@incus/db/store/store.js';
import type { Log } from '../log.js';
import { moveOf } from '../member/instance-moved.js';
import { remedyFor } from './remedies/remedy-for.js';

/** The only place that knows which status number a kind of failure gets. */
const HTTP_STATUS: Readonly<Record<FaultKind, number>> = {
  invalid: 400,
  unauthenticated: 401,
  forbidden: 403,
  'not-found': 404,
  conflict: 409,
  precondition: 412,
  'too-large': 413,
  'too-many': 429,
  'not-implemented': 501,
  unavailable: 503,
  // Not 503: who sees that tries again, and may do twice what should be done once.
  'unknown-outcome': 504,
  internal: 500,
};

const kindOfStatus = (status: number): string =>
  Object.entries(HTTP_STATUS).find(([, one]) => one === status)?.[0] ?? (status < 500 ? 'invalid' : 'internal');

interface Answer {
  readonly status: number;
  readonly message: string;
}

/** The status and message for a thrown error. @param member The name of this server, if it is clustered. */
export function answerFor(error: unknown, member?: string): Answer {
  if (error instanceof Fault) return { status: HTTP_STATUS[error.kind], message: publicMessageOn(member, error) };
  if (error instanceof HttpException) return { status: error.getStatus(), message: error.message };
  const status = (error as { statusCode?: unknown } | null)?.statusCode;
  if (typeof status === 'number' && status >= 400 && status < 500) return { status, message: (error as Error).message };
  return { status: 500, message: publicMessageOn(member, error) };
}

const HTML: Readonly<Record<string, string>> = { '<': '\\u003c', '>': '\\u003e', '&': '\\u0026' };

/** Error bodies escape HTML, and success bodies do not, as in Incus. */
export function errorBody(status: number, message: string, remedy?: Remedy): Buffer {
  const envelope = errorEnvelope(status, message, { x_code: kindOfStatus(status), ...remedy });
  return Buffer.from(`${JSON.stringify(envelope).replace(/[<>&]/g, (c) => HTML[c] ?? c)}\n`);
}

export function sendError(reply: FastifyReply, status: number, message: string, remedy?: Remedy): void {
  void reply
    .status(status)
    .header('content-type', 'application/json')
    .header('x-content-type-options', 'nosniff')
    .send(errorBody(status, message, remedy));
}

/** Some clients can send nothing but an address. */
const withoutSecrets = (url: string): string => url.replaceAll(/\b(access_token|secret|code)=[^&]*/g, '$1=…');

/** Turns whatever a request threw into the error envelope, and logs once what was not expected. */
@Catch()
export class FaultFilter implements ExceptionFilter {
  /** @param member The name of this server, if it is clustered. */
  constructor(
    private readonly log: Log,
    private readonly member: () => string | undefined = () => undefined,
    private readonly repeat?: (request: FastifyRequest, error: unknown, reply: FastifyReply) => Promise<void>,
    private readonly store?: Store,
  ) {}

  catch(error: unknown, host: ArgumentsHost): void {
    const [request, reply] = [host.switchToHttp().getRequest<FastifyRequest>(), host.switchToHttp().getResponse<FastifyReply>()];
    if (this.repeat === undefined || moveOf(error) === undefined) return this.answer(error, request, reply);
    this.repeat(request, error, reply).catch((final: unknown) => this.answer(final, request, reply));
  }

  answer(error: unknown, request: FastifyRequest, reply: FastifyReply): void {
    const answer = answerFor(error, this.member());
    // What cannot be answered now (no majority, still starting) is told to who asked, at every try.
    const isExpected = answer.status === 501 || isEveryday(error) || (error instanceof Fault && error.kind === 'unavailable');
    if (answer.status >= 500 && !isExpected)
      this.log.error({ err: error, method: request.method, url: withoutSecrets(request.url) }, 'request failed');
    if (error instanceof InvariantError) process.emit('uncaughtException', error);
    if (reply.sent || reply.raw.headersSent) return;
    const remedy = remedyFor(error, { url: request.url, caller: request.caller ?? undefined, store: this.store });
    // Only the member that asks knows the client's request, on which the remedy depends.
    const refusal = request.url.startsWith('/internal/') ? relayedRefusal(error) : {};
    sendError(reply, answer.status, answer.message, { ...remedy, ...refusal });
  }
}
