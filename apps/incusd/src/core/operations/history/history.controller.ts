import { Controller, Get, Inject } from '@nestjs/common';
import { Fault, notFound, publicMessageOf } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { EndedOperation } from '@incus/api/server/operation.js';
import { quote } from '@incus/api/values/go-text.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Caller } from '../../access/caller.js';
import { type Reply, sync } from '../../http/reply.js';
import { CallerOf, PathName, QueryOf, refuseProjectOfAll } from '../../http/request.js';
import { nodeOfOperation } from '../../member/operation-id.js';
import { type Peers, PeersOf } from '../../member/peers.js';
import { historyQueryIn, latest } from './history-query.js';
import { OperationHistory } from './operation-history.service.js';

/** A request does not wait longer for a member that hangs. */
const BUDGET_MS = 4_000;

/** `/1.0/x-operations`: the ended operations of all members. A member that asks gets only those of this one. */
@Controller('1.0/x-operations')
export class HistoryController {
  constructor(
    @Inject(OperationHistory) private readonly history: OperationHistory,
    @PeersOf private readonly peers: Peers,
  ) {}

  @Get()
  async list(@CallerOf caller: Caller, @QueryOf query: URLSearchParams): Promise<Reply> {
    refuseProjectOfAll(query);
    const wanted = historyQueryIn(query);
    const remote = this.othersFor(caller).map((node) =>
      this.ask<EndedOperation[]>(node, `/1.0/x-operations?${query.toString()}`, caller).catch((error: unknown) => {
        caller.warn?.(`The list lacks the operations of member ${quote(node.name)}: ${publicMessageOf(error)}`);
        return [];
      }),
    );
    return sync(latest((await Promise.all([this.history.list(caller, wanted), ...remote])).flat(), wanted.limit));
  }

  /** Asks all members: the id names the wrong one if the operation ran before its server joined the cluster. */
  @Get(':id')
  async get(@CallerOf caller: Caller, @PathName('id') id: string): Promise<Reply> {
    const named = nodeOfOperation(id);
    const own = await this.history.find(caller, id);
    if (own !== undefined) return sync(own);
    const others = named === undefined ? [] : this.othersFor(caller);
    const answers = await Promise.allSettled(others.map((node) => this.ask<EndedOperation>(node, `/1.0/x-operations/${id}`, caller)));
    for (const answer of answers) if (answer.status === 'fulfilled') return sync(answer.value);
    const ofNamed = answers[others.findIndex((node) => node.id === named)];
    throw ofNamed?.status === 'rejected' ? ofNamed.reason : notFound('Operation not found', coded('missing operation'));
  }

  private othersFor(caller: Caller): NodeRecord[] {
    return caller.identity.kind === 'member' ? [] : this.peers.others();
  }

  private async ask<T>(node: NodeRecord, path: string, caller: Caller): Promise<T> {
    const { peers } = this;
    if (!peers.isReachable(node)) throw new Fault('unavailable', `Member ${quote(node.name)} is offline`);
    return peers.ask<T>(node, { method: 'GET', path, timeoutMs: BUDGET_MS }, caller);
  }
}
