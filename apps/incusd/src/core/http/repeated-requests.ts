import { once } from 'node:events';
import { Readable } from 'node:stream';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { faultFrom } from '@incus/base/fault.js';
import type { Operation as OperationRecord } from '@incus/api/server/operation.js';
import { type NodeRecord, ownerOfInstance } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { moveOf, reportsMove } from '../member/instance-moved.js';
import type { MemberRequest } from '../member/member-client.js';
import { nodeOfOperation } from '../member/operation-id.js';
import type { Peers } from '../member/peers.js';
import type { ThisMember } from '../member/this-member.js';
import { IF_IDS_HEADER } from '@incus/api/values/object-ids.js';

/** Counts the repetitions of a request, so that it cannot circle. */
const REPEATS_HEADER = 'x-incus-repeats';
const REPEATS_MAX = 5;
/** The new member may have to wait for the instance's lock before it answers. */
const ANSWER_MS = 600_000;
const ABOUT_INSTANCE = /^\/1\.0\/instances(?:\/([^/?]+))?(?:[/?]|$)/;

interface Repetition {
  readonly node: NodeRecord;
  readonly call: MemberRequest;
}

/** Sends a request again when its instance has moved to a different member while the request waited for the lock. */
export class RepeatedRequests {
  constructor(
    private readonly store: Store,
    private readonly thisMember: ThisMember,
    private readonly peers: Peers,
  ) {}

  /** Lets the operation of a request continue on the new member. */
  prepare(request: FastifyRequest): void {
    if (request.method === 'GET' || !this.thisMember.isClustered || !ABOUT_INSTANCE.test(request.url)) return;
    // A download has one reply, which the operation of a different member cannot continue.
    if (request.headers.accept === 'application/octet-stream') return;
    request.caller = { ...request.caller, repeat: (error, signal) => this.repeatOperation(request, error, signal) };
  }

  /** For a request that has failed before its reply: passes the new member's reply on. @throws The given error if it is final */
  async answer(request: FastifyRequest, error: unknown, reply: FastifyReply): Promise<void> {
    const { node, call } = await this.repetitionOf(request, error);
    const answer = await this.peers.stream(node, call, request.caller);
    const { connection: _connection, 'keep-alive': _keepAlive, ...headers } = answer.headers;
    await reply
      .status(answer.statusCode ?? 502)
      .headers(headers)
      .send(answer);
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
    const [, name] = ABOUT_INSTANCE.exec(url) ?? [];
    const repeats = Number(headers[REPEATS_HEADER] ?? 0);
    const move = moveOf(error);
    const isRepeatable = name === undefined ? isCopy(body) && reportsMove(error) : move !== undefined && !(body instanceof Readable);
    if (!isRepeatable || !(repeats < REPEATS_MAX)) throw error;
    await move;
    const owner =
      name === undefined ? undefined : await this.store.read((view) => ownerOfInstance(view, caller.project, decodeURIComponent(name)));
    // This member plans a copy again, and answers for a name that no instance has any more.
    const node = owner ?? this.peers.find(this.thisMember.id);
    if (node === undefined) throw error;
    const passed = {
      'if-match': headers['if-match'] ?? '',
      [IF_IDS_HEADER]: String(headers[IF_IDS_HEADER] ?? ''),
      accept: headers.accept ?? '*/*',
      [REPEATS_HEADER]: String(repeats + 1),
    };
    return { node, call: { method, path: url, body, headers: passed, timeoutMs: ANSWER_MS } };
  }
}

const isCopy = (body: unknown): boolean => (body as { readonly source?: { readonly type?: unknown } } | undefined)?.source?.type === 'copy';
