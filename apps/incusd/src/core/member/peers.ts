import type { IncomingMessage } from 'node:http';
import { Fault, faultFrom } from '@incus/base/fault.js';
import { isFinalStatus } from '@incus/api/values/envelope.js';
import type { Operation as OperationRecord } from '@incus/api/server/operation.js';
import { RELEASE, releaseOfSchema } from '@incus/api/server/release.js';
import { findNodeById, nodesNow, type NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { isWitness } from '@incus/db/repositories/cluster/witnesses.js';
import type { Caller } from '../access/caller.js';
import { until } from '../deadline.js';
import { port } from '../port.js';
import type { WebSocket } from 'ws';
import { mendedBy } from '@incus/base/remedy.js';
import type { CutLink } from './cut-links.js';
import { DiskStalled, type FailureDetector, type Patience } from './failure-detector.js';
import { type CallName, INTERNAL_SOCKETS, internalRequest, type ReplyOf, type RequestOf, type SocketName } from './internal-calls.js';
import type { MemberClient, MemberRequest } from './member-client.js';
import type { MemberRouter } from './member-router.js';
import type { ThisMember } from './this-member.js';
import { isLeaving, isPaused, type Presence } from './presence.js';
import { NEWER } from './newer-features.js';
import { VersionGate } from './version-gate.js';
import { unanswered } from './unanswered.js';
import { tryPort } from './open-port.js';

/** What one of the others said: a value, or why there is none. */
export type PeerAnswer<T> =
  { readonly node: NodeRecord; readonly value: T } | { readonly node: NodeRecord; readonly value: undefined; readonly error: unknown };

export interface PeerOptions {
  readonly timeoutMs?: number;
  /** On whose behalf; undefined: on the member's own. */
  readonly caller?: Caller;
  /** Of a call to all members. */
  readonly skipsWitnesses?: boolean;
}

export type EventMode = 'full-mesh' | 'hub-server' | 'hub-client';

/** The log's streams need up to this long to notice on their own that somebody has gone. */
const NOTICED_BY_THEN_MS = 2_500;
/** How long another member lets us wait before it says that an operation is still under way. */
const WAIT_S = 20;
/** Whoever goes does not wait for longer until the others know. */
const FAREWELL_MS = 1_000;
/** A deputy asks every second. */
const HOST_UP_MS = 3_500;

/** The other members of the cluster, as this one talks to them. Alone there are none. */
export class Peers {
  readonly gate = new VersionGate(
    NEWER,
    () => this.store.schemaVersion,
    () => this.others(),
  );
  /** Those who said that they go, and when, by their ids in the log; milliseconds of `performance.now`. */
  private readonly leftAtMs = new Map<string, number>();
  /** When this member last confirmed the lease of another, by node ID. */
  private readonly confirmedAtMs = new Map<number, number>();

  constructor(
    private readonly store: Store,
    private readonly thisMember: ThisMember,
    private readonly router: Pick<MemberRouter, 'clientOf' | 'headersFor'>,
    private readonly failureDetector: FailureDetector,
  ) {}

  /** Full members but this one. */
  others(): NodeRecord[] {
    if (!this.thisMember.isClustered) return [];
    return nodesNow(this.store).filter((node) => node.state !== 'pending' && node.id !== this.thisMember.id);
  }

  reachable(): NodeRecord[] {
    return this.others().filter((node) => this.isReachable(node));
  }

  find(id: number): NodeRecord | undefined {
    return this.store.readNow((view) => findNodeById(view, id));
  }

  /** A request to it can be expected to succeed: it serves, or it restarts and the request waits for that. */
  isReachable(node: NodeRecord): boolean {
    return node.id === this.thisMember.id || (this.isUp(node) && !this.isStalled(node));
  }

  /** As {@link isReachable}, but also with a stalled disk: its guests and its network still work. */
  isUp(node: NodeRecord): boolean {
    const member = node.identity?.member ?? '';
    if (node.id === this.thisMember.id) return true;
    if (this.hasLeft(member)) return false;
    return isPaused(this.presenceOf(node)) ? this.failureDetector.isExpected(member) : this.failureDetector.isHeard(member) === true;
  }

  /** As {@link isUp}, but also without its daemon: its deputy renews the lease, so its guests run. There is a deputy only with healing on. */
  isHostUp(node: NodeRecord): boolean {
    return this.isUp(node) || this.sinceLeaseConfirmedMs(node.id) < HOST_UP_MS;
  }

  /** Whether its kernel answers a connection. That needs neither a daemon nor a deputy. */
  async hostAnswers(node: NodeRecord): Promise<boolean> {
    return (await tryPort(this.store, node.identity?.member ?? '')) !== 'silent';
  }

  noteLeaseConfirmed(nodeId: number): void {
    this.confirmedAtMs.set(nodeId, performance.now());
  }

  sinceLeaseConfirmedMs(nodeId: number): number {
    return performance.now() - (this.confirmedAtMs.get(nodeId) ?? -Infinity);
  }

  /** It answers now, and has not said that it is about to stop. */
  isServing(node: NodeRecord): boolean {
    const presence = this.presenceOf(node);
    return this.isReachable(node) && !isPaused(presence) && !isLeaving(presence);
  }

  /** Its log is heard, whether its API answers or not. */
  isHeard(node: NodeRecord): boolean {
    const member = node.identity?.member ?? '';
    return !this.hasLeft(member) && this.failureDetector.isHeard(member) === true;
  }

  /** It is about to stop, or has just stopped. @param member Its id in the log. */
  isLeaving(member: string): boolean {
    return this.hasLeft(member) || isLeaving(this.failureDetector.presenceOf(member));
  }

  /** What the member last said about itself. */
  presenceOf(node: NodeRecord): Presence | undefined {
    return this.failureDetector.presenceOf(node.identity?.member ?? '');
  }

  /** The release that the member runs, or ran last. */
  versionOf(node: NodeRecord): string {
    if (node.id === this.thisMember.id) return RELEASE;
    return this.presenceOf(node)?.version ?? releaseOfSchema(node.schema);
  }

  cutLinks(): CutLink[] {
    return this.failureDetector.links.confirmed;
  }

  /** The members with which a running member has no connection, although they run too. */
  cutFrom(node: NodeRecord): { readonly name: string; readonly isLeader: boolean; readonly cutMs: number }[] {
    return this.cutLinks().flatMap(({ ends, cutMs }) => {
      const isEnd = ({ identity }: NodeRecord): boolean => ends.includes(identity?.member ?? '');
      const other = nodesNow(this.store).find((one) => one.id !== node.id && one.state !== 'pending' && isEnd(one));
      if (other === undefined || !isEnd(node)) return [];
      return [{ name: other.name, isLeader: other.identity?.member === this.store.log.status().leader, cutMs }];
    });
  }

  /** Its database found no space on its disk. */
  isFull(node: NodeRecord): boolean {
    return this.store.log.status().members.some((one) => one.id === node.identity?.member && one.isFull === true);
  }

  /** The disk of its database does not answer. */
  isStalled(node: NodeRecord): boolean {
    return this.failureDetector.isStalled(node.identity?.member ?? '');
  }

  /**
   * Stops waiting for a request when the member reports a stalled disk. The request stays open, so it takes effect after a short stall.
   * @throws Fault `unavailable`
   */
  unlessStalled<T>(node: NodeRecord, answer: Promise<T>): Promise<T> {
    let end = (): void => undefined;
    const stalled = new Promise<never>((_, reject) => {
      end = this.waitFor(node, { silentMs: 0, waitedMs: 0 }, () => {
        if (this.isStalled(node)) reject(unanswered(`Cluster member "${node.name}"`, true, true, new DiskStalled()));
      });
    });
    return Promise.race([answer, stalled]).finally(end);
  }

  /** See `FailureDetector`, as the following. @param member Its id in the log. */
  silentMs(member: string): number {
    return this.failureDetector.silentMs(member);
  }

  silentWhileLeadingMs(member: string): number {
    return this.failureDetector.silentWhileLeadingMs(member);
  }

  stalledMs(member: string): number {
    return this.failureDetector.stalledMs(member);
  }

  stalledWhileLeadingMs(member: string): number {
    return this.failureDetector.stalledWhileLeadingMs(member);
  }

  sinceHeartbeatMs(member: string): number {
    return this.failureDetector.sinceHeartbeatMs(member);
  }

  /** @param giveUp Called when the member has been silent for too long, and again until the wait ends. @returns What ends it. */
  waitFor(node: NodeRecord, patience: Patience, giveUp: () => void): () => void {
    return this.failureDetector.wait(node.identity?.member ?? '', patience, giveUp);
  }

  /** Whether a member said a moment ago that it goes: nobody has to find that out by its silence. */
  hasLeft(member: string): boolean {
    const atMs = this.leftAtMs.get(member);
    if (atMs === undefined) return false;
    if (performance.now() - atMs < NOTICED_BY_THEN_MS) return true;
    this.leftAtMs.delete(member);
    return false;
  }

  /** For a restart it resolves when requests to the member are held, which the member's own note causes. */
  async noteDeparture(member: string, isRestart: boolean): Promise<void> {
    if (!isRestart) return void this.leftAtMs.set(member, performance.now());
    await until(() => this.failureDetector.isExpected(member), FAREWELL_MS, 1);
  }

  /** Tells the others that this member goes. A member that does not hear it will notice. */
  async sayGoodbye({ isRestart }: { readonly isRestart: boolean }): Promise<void> {
    const request = { member: this.thisMember.logId, restart: isRestart };
    const listening = this.reachable().filter((node) => !isPaused(this.presenceOf(node)));
    await Promise.allSettled(listening.map((node) => this.call(node, 'departed', request, { timeoutMs: FAREWELL_MS })));
  }

  /** How events get from one member to the others, as the contract has it: through members with that role, if there are several. */
  eventMode(): EventMode {
    const hubs = this.eventHubs();
    if (hubs.length < 2) return 'full-mesh';
    return hubs.some((node) => node.id === this.thisMember.id) ? 'hub-server' : 'hub-client';
  }

  hearsOthers(): boolean {
    return this.eventMode() !== 'hub-client' || this.eventHubs().some((node) => this.isReachable(node));
  }

  private eventHubs(): NodeRecord[] {
    if (!this.thisMember.isClustered) return [];
    return nodesNow(this.store).filter((node) => node.state !== 'pending' && node.roles.includes('event-hub'));
  }

  clientOf(node: NodeRecord): MemberClient {
    return this.router.clientOf(node);
  }

  /** Makes an internal call to another member. @throws Fault */
  async call<Name extends CallName>(
    node: NodeRecord,
    name: Name,
    request: RequestOf<Name>,
    options: PeerOptions = {},
  ): Promise<ReplyOf<Name>> {
    this.gate.requireCall(node, name);
    return this.ask<ReplyOf<Name>>(node, { ...internalRequest(name, request), timeoutMs: options.timeoutMs }, options.caller);
  }

  /** Makes an internal call to all that can be reached, as {@link askAll}. */
  callAll<Name extends CallName>(name: Name, request: RequestOf<Name>, options: PeerOptions = {}): Promise<PeerAnswer<ReplyOf<Name>>[]> {
    return this.forAll((node) => this.call(node, name, request, options), options.skipsWitnesses);
  }

  /** Asks the public API of another member. @param caller On whose behalf; undefined: on the member's own. @throws Fault */
  ask<T>(node: NodeRecord, request: MemberRequest, caller?: Caller): Promise<T> {
    const headers = { ...request.headers, ...(caller === undefined ? {} : this.router.headersFor(caller)) };
    return this.router.clientOf(node).json<T>({ ...request, headers });
  }

  /** As {@link ask}, for a reply that is passed on as it is. */
  stream(node: NodeRecord, request: MemberRequest, caller: Caller): Promise<IncomingMessage> {
    return this.router.clientOf(node).stream({ ...request, headers: { ...request.headers, ...this.router.headersFor(caller) } });
  }

  /**
   * Waits until an operation of another member is over, for as long as that takes.
   * @throws Fault `unavailable` when the member cannot be asked any more, else what the operation failed of
   */
  async ended(node: NodeRecord, operation: OperationRecord, caller?: Caller, warn?: Caller['warn']): Promise<void> {
    const path = `/1.0/operations/${operation.id}`;
    let now = operation;
    while (!isFinalStatus(now.status_code)) {
      const wait = { method: 'GET', path: `${path}/wait?timeout=${WAIT_S}`, timeoutMs: (WAIT_S + 10) * 1000 };
      try {
        await this.ask(node, wait, caller).catch((error: unknown) => {
          // Its failure and the end of our patience are told alike: the operation itself says which it was.
          if (!(error instanceof Fault) || error.kind === 'unavailable') throw error;
        });
        now = await this.operationOn(node, operation.id, caller);
      } catch (cause) {
        throw faultFrom('The operation may have succeeded', cause);
      }
    }
    const warning = now.metadata?.['x_warning'];
    if (typeof warning === 'string') warn?.(warning);
    if (now.err !== '') throw new Fault('internal', now.err, mendedBy(now));
  }

  /** The state of an operation of another member, also of one that has ended long ago. @throws Fault `not-found` */
  async operationOn(node: NodeRecord, id: string, caller?: Caller): Promise<OperationRecord> {
    try {
      return await this.ask<OperationRecord>(node, { method: 'GET', path: `/1.0/operations/${id}` }, caller);
    } catch (error) {
      if (!(error instanceof Fault) || error.kind !== 'not-found') throw error;
      return this.ask<OperationRecord>(node, { method: 'GET', path: `/1.0/x-operations/${id}` }, caller);
    }
  }

  /** A websocket to another member, on behalf of a caller. @throws Fault */
  webSocket(node: NodeRecord, name: SocketName, query = new URLSearchParams()): Promise<WebSocket> {
    const path = query.size === 0 ? INTERNAL_SOCKETS[name] : `${INTERNAL_SOCKETS[name]}?${query}`;
    return this.router.clientOf(node).webSocket(path);
  }

  /** Asks all that can be reached, at once. Nobody's failure keeps the others' answers. */
  askAll<T>(request: MemberRequest, caller?: Caller): Promise<PeerAnswer<T>[]> {
    return this.forAll((node) => this.ask<T>(node, request, caller));
  }

  private forAll<T>(ask: (node: NodeRecord) => Promise<T>, skipsWitnesses = false): Promise<PeerAnswer<T>[]> {
    return Promise.all(
      this.reachable()
        .filter((node) => !skipsWitnesses || !isWitness(node))
        .map((node) =>
          this.unlessStalled(node, ask(node)).then(
            (value): PeerAnswer<T> => ({ node, value }),
            (error: unknown): PeerAnswer<T> => ({ node, value: undefined, error }),
          ),
        ),
    );
  }
}
export const PeersOf = port('Peers');
