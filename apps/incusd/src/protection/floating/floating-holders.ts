import { Inject, Injectable } from '@nestjs/common';
import { isDeclaredOff } from '@incus/db/repositories/cluster/nodes-declared-off.repository.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { type FloatingHolder, listHolders, UNLIMITED } from '@incus/db/repositories/networks/floating-holders.repository.js';
import { readServerConfig } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { monotonicMs } from '@incus/drivers/network/floating/lan.js';
import { ABSENCE_MS } from '../healing/terms.js';
import { takingQuorumAlong } from '../healing/leaving-quorum.js';
import { Log } from '../../core/log.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { ingressFloatingAddress } from '../../networks/listeners/ingress-ports.js';
import { routingOf } from '../../networks/listeners/mesh-targets.js';
import { StoreOf } from '../../core/store.port.js';
import { FloatingProxy } from './floating-proxy.js';
import { LEASE_MS, ROUTED_ABSENCE_MS, ROUTED_CRASH_MS } from './lease-times.js';

/** Without a LAN to ask, a member that has only just started must first have had the chance to hear the holder. */
const SILENT_MS = 1_000;
/** After an outage of the whole network, the members find each other within this time. */
const RECONNECT_MS = 3_000;
const CALL_PAUSE_MS = 1_500;
const KNOCK_PAUSE_MS = 250;
/** Allows for one lost packet. */
const HOST_SILENT_MS = 1_500;
/** A holder counts as hung when its API has not answered for so long. For BGP no probe can confirm that. */
const HUNG_MS = { lan: LEASE_MS, bgp: 10_000 } as const;
/** A move ends the connections of all routes, so a change of one waits this long for the holder's daemon to return. */
const PROXY_PATIENCE_MS = 15_000;

interface SeenHolder extends FloatingHolder {
  /** When this daemon first saw the row. */
  readonly seenAtMs: number;
  /** Where the address led at that time, or at the last two calls that the holder answered. Its host has one of these. */
  routings: readonly string[];
}

interface Calls {
  nextAtMs: number;
  unansweredSinceMs: number | undefined;
}

/** For how long a member has not answered. Repeats the question in the background. @param ask Never rejects. */
function unansweredMs(all: Map<number, Calls>, { id }: NodeRecord, pauseMs: number, ask: () => Promise<boolean>): number {
  const calls = all.get(id) ?? { nextAtMs: 0, unansweredSinceMs: undefined };
  all.set(id, calls);
  if (monotonicMs() >= calls.nextAtMs) {
    calls.nextAtMs = Infinity;
    calls.unansweredSinceMs ??= monotonicMs();
    void ask().then((isAnswered) => {
      if (isAnswered) calls.unansweredSinceMs = undefined;
      calls.nextAtMs = monotonicMs() + pauseMs;
    });
  }
  return calls.unansweredSinceMs === undefined ? 0 : monotonicMs() - calls.unansweredSinceMs;
}

/** Who holds each floating address, and whether that member may have failed. */
@Injectable()
export class FloatingHolders {
  /** By address. */
  rows: ReadonlyMap<string, SeenHolder> = new Map();
  /** By the ID of the member. */
  private readonly calls = new Map<number, Calls>();
  /** The same for the hosts of silent members. */
  private readonly knocks = new Map<number, Calls>();
  private cutOffAtMs = -Infinity;

  constructor(
    @StoreOf private readonly store: Store,
    @PeersOf private readonly peers: Peers,
    @Log private readonly log: Log,
    @Inject(FloatingProxy) private readonly proxy: FloatingProxy,
  ) {}

  get hasOtherMembers(): boolean {
    return this.peers.others().length > 0;
  }

  isHeard(member: number): boolean {
    const node = this.peers.find(member);
    return node !== undefined && this.peers.isHeard(node);
  }

  read(): void {
    const seen = (row: FloatingHolder, former = this.rows.get(row.address)): SeenHolder =>
      former?.id === row.id && former.nodeId === row.nodeId && former.promisedMs === row.promisedMs
        ? former
        : { ...row, seenAtMs: monotonicMs(), routings: [this.routingOf(row.address)] };
    const rows = this.store.readNow(listHolders);
    this.rows = new Map(rows.map((row) => [row.address, seen(row)]));
    for (const asked of [this.calls, this.knocks])
      for (const id of asked.keys()) if (!rows.some(({ nodeId }) => nodeId === id)) asked.delete(id);
  }

  /** Call in every round. A member that is cut off cannot tell whether a holder has failed. */
  noteContact(): void {
    if (this.store.log.status().leader !== undefined || this.peers.others().some((node) => this.peers.isHeard(node))) return;
    this.cutOffAtMs = monotonicMs();
    this.calls.clear();
    this.knocks.clear();
  }

  /** Whether the quorum ends with a member while others still need it for their addresses. */
  dependOn(member: number): boolean {
    const needsQuorum = ({ nodeId, promisedMs }: FloatingHolder): boolean => nodeId !== member && promisedMs === 0;
    return [...this.rows.values()].some(needsQuorum) && takingQuorumAlong(this.store).includes(member);
  }

  /** Whether the holder's host ends its hold when it hears a different one on the LAN. A takeover then ignores its promise. */
  givesWay({ link, promisedMs }: FloatingHolder): boolean {
    return link !== '' && [ABSENCE_MS, UNLIMITED].includes(promisedMs);
  }

  /** Whether a crash of the holder's daemon leaves its host with a hold that gives way. */
  outlastsCrash({ promisedMs }: FloatingHolder): boolean {
    return promisedMs === 0;
  }

  /** Whether the targets have changed or moved since the holder's daemon left. */
  hasStaleRules(address: string): boolean {
    const holder = this.rows.get(address);
    const node = holder && this.peers.find(holder.nodeId);
    // A daemon that is starting writes the rules sooner than the address could move.
    if (node === undefined || this.peers.isHeard(node)) return false;
    if (this.isOfProxy(address) && this.peers.silentMs(node.identity?.member ?? '') < PROXY_PATIENCE_MS) return false;
    const now = this.routingOf(address);
    return holder?.routings.some((routing) => routing !== now) === true;
  }

  /**
   * Whether this member may take the address of a different one, unless it still answers on the LAN. Ask in every round.
   * @param link This member's interface for it.
   */
  isAbandoned(address: string, link: string): boolean {
    const holder = this.rows.get(address);
    const node = holder && this.peers.find(holder.nodeId);
    if (holder === undefined || node === undefined) return false;
    if (monotonicMs() < this.cutOffAtMs + RECONNECT_MS) return false;
    if (this.peers.isHeard(node)) this.knocks.delete(node.id);
    else if (this.isKeptByRouters(holder, node)) return this.hasStaleRules(address) || this.isHostSilent(node);
    if (this.isPromised(holder, link)) return false;
    if (this.peers.isHeard(node) && !this.peers.isStalled(node))
      return unansweredMs(this.calls, node, CALL_PAUSE_MS, () => this.call(node)) >= HUNG_MS[link === '' ? 'bgp' : 'lan'];
    this.calls.delete(node.id);
    return link !== '' || this.peers.silentMs(node.identity?.member ?? '') >= SILENT_MS;
  }

  /** Routers keep the routes of a daemon that has stopped or crashed, and its host goes on forwarding. */
  private isKeptByRouters(holder: SeenHolder, node: NodeRecord): boolean {
    if (holder.link !== '') return false;
    if (holder.promisedMs === ROUTED_ABSENCE_MS) return this.isPromised(holder, '');
    return holder.promisedMs === 0 && this.peers.silentMs(node.identity?.member ?? '') < ROUTED_CRASH_MS;
  }

  private isHostSilent(node: NodeRecord): boolean {
    this.calls.delete(node.id);
    return unansweredMs(this.knocks, node, KNOCK_PAUSE_MS, () => this.peers.hostAnswers(node)) >= HOST_SILENT_MS;
  }

  private isPromised(holder: SeenHolder, link: string): boolean {
    const { nodeId, promisedMs, seenAtMs } = holder;
    if (promisedMs !== UNLIMITED && monotonicMs() >= seenAtMs + promisedMs) return false;
    if (this.givesWay(holder) && link !== '') return false;
    return !this.store.readNow((view) => isDeclaredOff(view, nodeId));
  }

  /** The log has a thread of its own, so only a call shows that the thread runs which renews the holds. */
  private async call(node: NodeRecord): Promise<boolean> {
    try {
      await this.peers.call(node, 'clock', undefined, { timeoutMs: LEASE_MS });
      for (const row of this.rows.values())
        if (row.nodeId === node.id && row.promisedMs === 0) row.routings = [...row.routings.slice(-1), this.routingOf(row.address)];
      return true;
    } catch (err) {
      this.log.debug({ err, member: node.name }, 'the holder of a floating address does not answer');
      return false;
    }
  }

  routingOf(address: string): string {
    return this.isOfProxy(address) ? this.proxy.routing() : this.store.readNow((view) => routingOf(view, address));
  }

  private isOfProxy(address: string): boolean {
    return address === ingressFloatingAddress(this.store.readNow(readServerConfig));
  }
}
