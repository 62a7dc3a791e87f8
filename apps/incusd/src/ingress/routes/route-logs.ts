import { Inject, Injectable } from '@nestjs/common';
import { parseRoute, routeName } from '@incus/api/ingress/route-config.js';
import type { RouteLogEntry } from '@incus/api/ingress/route.js';
import { quote } from '@incus/api/values/go-text.js';
import { Fault, invalid } from '@incus/base/fault.js';
import { because } from '@incus/base/refusal.js';
import { isWitness } from '@incus/db/repositories/cluster/witnesses.js';
import { overlappingClaims } from '@incus/db/repositories/ingress/routes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { seesClaim } from '../../core/access/route-rights.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { routeId } from '../core/route-handling.js';
import { OwnEntrance } from '../proxy/own-entrance.js';

const ENTRIES = { usual: 100, most: 1_000 };
const ASK_MS = 5_000;

/** `GET /1.0/x-route-log`. Each member's proxy has the requests that visitors have sent to it. */
@Injectable()
export class RouteLogs {
  constructor(
    @StoreOf private readonly store: Store,
    @PeersOf private readonly peers: Peers,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(OwnEntrance) private readonly entrance: OwnEntrance,
  ) {}

  /** @param limitText Empty: the usual number. @throws Fault `invalid` or `not-found` */
  async list(caller: Caller, routeText: string, limitText: string): Promise<RouteLogEntry[]> {
    const limit = Number(limitText || ENTRIES.usual);
    if (!Number.isInteger(limit) || limit < 1 || limit > ENTRIES.most)
      throw invalid(`The limit must be between 1 and ${ENTRIES.most}`, because('invalid-value', 'limit'));
    const id = await this.idOf(caller, routeText);
    const [own, others] = await Promise.all([
      this.entrance.requestsOf(id, limit),
      this.peers.callAll('routeLog', { id, limit }, { timeoutMs: ASK_MS, skipsWitnesses: true }),
    ]);
    const answered = new Set(others.flatMap(({ node, value }) => (value === undefined ? [] : node.id)));
    const missing = this.peers.others().filter((node) => !answered.has(node.id) && !isWitness(node));
    if (missing.length > 0) caller.warn?.(`The log lacks the requests that went to ${missing.map(({ name }) => quote(name)).join(', ')}`);
    return [{ location: this.thisMember.name, value: own }, ...others.map(({ node, value = [] }) => ({ location: node.name, value }))]
      .flatMap(({ location, value }) => value.map((entry) => ({ ...entry, location })))
      .sort((a, b) => Date.parse(a.time) - Date.parse(b.time))
      .slice(-limit);
  }

  private async idOf(caller: Caller, text: string): Promise<string> {
    const route = parseRoute(text);
    if (typeof route === 'string') throw invalid(route, because('invalid-value', 'route'));
    const name = routeName(route);
    const claims = await this.store.read((view) => overlappingClaims(view, route.host));
    const claim = claims.find((one) => one.project === caller.project && routeName(one) === name && seesClaim(caller, one));
    if (claim !== undefined) return routeId(claim.projectId, name);
    throw new Fault(
      'not-found',
      `Route ${quote(name)} not found`,
      because('not-found', 'route', { label: 'List the routes', command: 'incus route list' }),
    );
  }
}
