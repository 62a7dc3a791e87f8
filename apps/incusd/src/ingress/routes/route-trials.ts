import { hash } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { isPassthrough } from '@incus/api/ingress/route-config.js';
import type { Route, RouteCheck } from '@incus/api/ingress/route.js';
import { within } from '@incus/base/within.js';
import { globalConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { LOOPBACK_SUBNETS } from '@incus/drivers/haproxy/ingress/config-words.js';
import { TRIAL_MS, type TriedRoute } from '@incus/drivers/haproxy/ingress/route-trial.js';
import { Log } from '../../core/log.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { OwnEntrance } from '../proxy/own-entrance.js';
import { type MemberResult, requestCheck } from './request-check.js';

/** One call sends at most so many requests in the cluster, and so many through one member. */
const REQUESTS_MAX = { all: 256, ofMember: 32 };
const KEPT_MAX = 5_000;
/** A member also has to follow the database. */
export const ANSWER_MS = TRIAL_MS + 3_000;

export interface Freshness {
  /** An older result is tried again. */
  readonly ageMs: number;
  /** Trials that take longer go on in the background. */
  readonly patienceMs: number;
}

interface Trial {
  /** The result holds only as long as this stays the same. */
  readonly situation: string;
  check: RouteCheck | undefined;
  endedMs: number;
  running: Promise<void> | undefined;
}

const ON_ITS_WAY: RouteCheck = { status: 'pending', message: 'A request is on its way' };

const keyOf = ({ project, name }: Route): string => `${project} ${name}`;
const situationOf = ({ backends, options, url }: Route): string => hash('sha256', JSON.stringify([backends, options, url]));
/** The other checks say why a request would fail. Passed TLS has no header by which a trial could pass a list. */
function isWorthTrying(route: Route): boolean {
  const { proxy, certificate, backend } = route.checks;
  if ([proxy, certificate, backend].some(({ status }) => status === 'failed' || status === 'pending')) return false;
  return !isPassthrough(route) || ['any', 'private', LOOPBACK_SUBNETS.join()].includes(route.options?.allow ?? 'any');
}

/** The check `request`. Nothing is sent until somebody asks, and a long list is tried in turns (decision 139). */
@Injectable()
export class RouteTrials {
  /** The one that began last comes last. */
  private readonly trials = new Map<string, Trial>();

  constructor(
    @StoreOf private readonly store: Store,
    @PeersOf private readonly peers: Peers,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(OwnEntrance) private readonly entrance: OwnEntrance,
    @Log private readonly log: Log,
  ) {}

  /** How many routes one call tries. */
  get batchSize(): number {
    return Math.max(1, Math.min(REQUESTS_MAX.ofMember, Math.floor(REQUESTS_MAX.all / (1 + this.peers.others().length))));
  }

  checkOf(route: Route): RouteCheck | undefined {
    const trial = isWorthTrying(route) ? this.trialOf(route) : undefined;
    return trial?.check ?? (trial?.running && ON_ITS_WAY);
  }

  async refresh(routes: readonly Route[], { ageMs, patienceMs }: Freshness): Promise<void> {
    if (!this.entrance.isReal) return;
    const worthy = routes.filter(isWorthTrying).map((route) => ({ route, trial: this.trialOf(route) }));
    // Only so many results are kept, so a longer list would always begin with the same routes.
    const first = worthy.length > KEPT_MAX ? Math.floor(Math.random() * worthy.length) : 0;
    const due = [...worthy.slice(first), ...worthy.slice(0, first)]
      .filter(({ trial }) => trial === undefined || (trial.running === undefined && trial.endedMs + ageMs <= performance.now()))
      .sort((a, b) => (a.trial?.endedMs ?? 0) - (b.trial?.endedMs ?? 0))
      .slice(0, this.batchSize);
    if (due.length > 0) this.begin(due.map(({ route }) => route));
    await within(patienceMs, Promise.all(worthy.flatMap(({ route }) => this.trials.get(keyOf(route))?.running ?? [])));
  }

  private trialOf(route: Route): Trial | undefined {
    const trial = this.trials.get(keyOf(route));
    return trial !== undefined && trial.situation === situationOf(route) ? trial : undefined;
  }

  private begin(routes: readonly Route[]): void {
    const trials = routes.map((route): Trial => {
      const trial = this.trialOf(route) ?? { situation: situationOf(route), check: undefined, endedMs: 0, running: undefined };
      this.trials.delete(keyOf(route));
      this.trials.set(keyOf(route), trial);
      return trial;
    });
    for (const key of this.trials.keys()) {
      if (this.trials.size <= KEPT_MAX) break;
      this.trials.delete(key);
    }
    const running = this.throughAllMembers(routes).then((results) => {
      const relayPort = globalConfigNow(this.store).int('ingress.https_port');
      for (const [at, trial] of trials.entries()) {
        const ofRoute = results.flatMap((ofMember) => ofMember[at] ?? []);
        Object.assign(trial, { check: requestCheck(routes[at]!, ofRoute, relayPort), endedMs: performance.now(), running: undefined });
      }
    });
    for (const trial of trials) trial.running = running;
  }

  /** A member that does not answer is left out: the other checks and health report that. It never rejects. */
  private async throughAllMembers(all: readonly Route[]): Promise<MemberResult[][]> {
    const routes = all.map((route): TriedRoute => ({ host: route.host, path: route.path, isPassthrough: isPassthrough(route) }));
    const [own, others] = await Promise.all([
      within(ANSWER_MS, this.entrance.tryRoutes(routes)).catch((err: unknown) => this.log.warn({ err }, 'could not try the routes')),
      this.peers.callAll('tryRoutes', { routes }, { timeoutMs: ANSWER_MS, skipsWitnesses: true }),
    ]);
    const name = this.thisMember.isClustered ? this.thisMember.name : '';
    const answers = [{ member: name, value: own }, ...others.map(({ node, value }) => ({ member: node.name, value }))];
    return answers.map(({ member, value }) => (value ?? []).map((result) => ({ ...result, member })));
  }
}
