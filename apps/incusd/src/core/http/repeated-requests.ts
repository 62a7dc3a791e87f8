import { once } from 'node:events';
import { addAbortSignal, Readable } from 'node:stream';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { faultFrom } from '@incus/base/fault.js';
import type { Operation as OperationRecord } from '@incus/api/server/operation.js';
import { splitSnapshotName } from '@incus/api/values/names.js';
import { type NodeRecord, ownerOfInstance } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { moveOf, reportsMove } from '../member/instance-moved.js';
import type { MemberRequest } from '../member/member-client.js';
import { nodeOfOperation } from '../member/operation-id.js';
import type { Peers } from '../member/peers.js';
import type { ThisMember } from '../member/this-member.js';
import { IF_IDS_HEADER } from '@incus/api/values/object-ids.js';
import type { MemberRouter } from '../member/member-router.js';
import { passOn } from './pass-on.js';

/** Counts the repetitions of a request, so that it cannot circle. */
const REPEATS_HEADER = 'x-incus-repeats';
const REPEATS_MAX = 5;
/** Set by a member that begins its work again if the operation that it asks for meets a move. */
export const SENDER_REPEATS_HEADER = 'x-incus-sender-repeats';
/** The new member may have to wait for the instance's lock before it answers. */
const ANSWER_MS = 600_000;
const ABOUT_INSTANCE = /^\/1\.0\/instances(?:\/([^/?]+))?(?:[/?]|$)/;
const NEW_IMAGE = /^\/1\.0\/images(?:\?|$)/;
/** They describe the bytes of a UEFI variable. */
const BODY_HEADERS = ['x-incus-attributes', 'x-incus-timestamp'];

interface Repetition {
  readonly node: NodeRecord;
  readonly call: MemberRequest;
}

/** For a route that reads its own stream: lets the request be repeated with these bytes, or this JSON value. */
export function keepBody<Body>(request: FastifyRequest, body: Body): Body {
  request.body = body;
  return body;
}

/** Sends a request again when its instance has moved to a different member while the request waited for the lock. */
export class RepeatedRequests {
  constructor(
    private readonly store: Store,
    private readonly thisMember: ThisMember,
    private readonly peers: Peers,
    private readonly router: MemberRouter,
  ) {}

  /** Lets the operation of a request continue on the new member. */
  prepare(request: FastifyRequest): void {
    if (request.method === 'GET' || !this.thisMember.isClustered || SENDER_REPEATS_HEADER in request.headers) return;
    if (!ABOUT_INSTANCE.test(request.url) && !NEW_IMAGE.test(request.url)) return;
    request.caller =
      request.headers.accept === 'application/octet-stream'
        ? { ...request.caller, repeatDownload: (error, signal) => this.repeatDownload(request, error, signal) }
        : { ...request.caller, repeat: (error, signal) => this.repeatOperation(request, error, signal) };
  }

  /** For a request that has failed before its reply: passes the new member's reply on. @throws The given error if it is final */
  async answer(request: FastifyRequest, error: unknown, reply: FastifyReply): Promise<void> {
    const { node, call } = await this.repetitionOf(request, error);
    if (!request.raw.readableDidRead) {
      request.raw.headers[REPEATS_HEADER] = call.headers?.[REPEATS_HEADER];
      return passOn(this.router, node, request, reply);
    }
    const answer = await this.peers.stream(node, call, request.caller);
    const { connection: _connection, 'keep-alive': _keepAlive, ...headers } = answer.headers;
    await reply
      .status(answer.statusCode ?? 502)
      .headers(headers)
      .send(answer);
  }

  private async *repeatDownload(request: FastifyRequest, error: unknown, signal: AbortSignal): AsyncIterable<Buffer> {
    const { node, call } = await this.repetitionOf(request, error);
    signal.throwIfAborted();
    const answer = await this.peers.stream(node, call, request.caller);
    try {
      yield* addAbortSignal(signal, answer);
    } catch (cause) {
      throw faultFrom(`The download from member "${node.name}" broke off`, cause);
    }
  }

  private async repeatOperation(request: FastifyRequest, error: unknown, signal: AbortSignal): Promise<OperationRecord> {
    const { node: asked, call } = await this.repetitionOf(request, error);
    signal.throwIfAborted();
    const { caller } = request;
    const begun = await this.peers.ask<OperationRecord>(asked, call, caller);
    // That member may have passed a copy on, and does not pass on the questions of other members.
    const node = this.peers.find(nodeOfOperation(begun.id) ?? asked.id) ?? asked;
    const path = `/1.0/operations/${begun.id}`;
    const ended = this.peers.ended(node, begun, caller);
    await Promise.race([ended, signal.aborted || once(signal, 'abort')]);
    // The cancellation is refused if the operation has just ended. Either way its own outcome is the answer.
    if (signal.aborted) await Promise.allSettled([this.peers.ask(node, { method: 'DELETE', path }, caller)]);
    await ended;
    return this.peers.ask<OperationRecord>(node, { method: 'GET', path }, caller).catch((cause: unknown) => {
      throw faultFrom('The operation may have succeeded', cause);
    });
  }

  /** Waits for the end of the move. @throws The given error if the request cannot be repeated */
  private async repetitionOf({ method, url, body, headers, caller }: FastifyRequest, error: unknown): Promise<Repetition> {
    const name = instanceOf(url, body);
    const repeats = Number(headers[REPEATS_HEADER] ?? 0);
    const move = moveOf(error);
    const isBodyLost = body instanceof Readable && body.readableDidRead;
    const isRepeatable = name === undefined ? isCopy(body) && reportsMove(error) : move !== undefined && !isBodyLost;
    if (!isRepeatable || !(repeats < REPEATS_MAX)) throw error;
    await move;
    const owner = name === undefined ? undefined : await this.store.read((view) => ownerOfInstance(view, caller.project, name));
    // This member plans a copy again, and answers for a name that no instance has any more.
    const node = owner ?? this.peers.find(this.thisMember.id);
    if (node === undefined) throw error;
    const passed = {
      ...Object.fromEntries(BODY_HEADERS.filter((key) => key in headers).map((key) => [key, String(headers[key])])),
      'if-match': headers['if-match'] ?? '',
      [IF_IDS_HEADER]: String(headers[IF_IDS_HEADER] ?? ''),
      accept: headers.accept ?? '*/*',
      [REPEATS_HEADER]: String(repeats + 1),
    };
    return { node, call: { method, path: url, body, headers: passed, timeoutMs: ANSWER_MS } };
  }
}

const sourceOf = (body: unknown): Readonly<Record<string, unknown>> =>
  (body as { readonly source?: Record<string, unknown> } | undefined)?.source ?? {};

const isCopy = (body: unknown): boolean => sourceOf(body)['type'] === 'copy';

/** The instance in the path, or the one that is published. */
function instanceOf(url: string, body: unknown): string | undefined {
  const [, inPath] = ABOUT_INSTANCE.exec(url) ?? [];
  if (inPath !== undefined) return decodeURIComponent(inPath);
  const { name } = sourceOf(body);
  return NEW_IMAGE.test(url) && typeof name === 'string' ? splitSnapshotName(name).parent : undefined;
}
