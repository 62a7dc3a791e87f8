import { hash } from 'node:crypto';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { Inject, Injectable } from '@nestjs/common';
import { routeName } from '@incus/api/ingress/route-config.js';
import { invariant } from '@incus/base/invariant.js';
import { readCertificatePem, type RouteCertificateRecord } from '@incus/db/repositories/ingress/route-certificates.repository.js';
import { type RouteClaim, SERVER_ID } from '@incus/db/repositories/ingress/routes.repository.js';
import type { Socket } from '@incus/drivers/haproxy/ingress/listeners.js';
import type { Store } from '@incus/db/store/store.js';
import { clock } from '../../core/clock.js';
import { checkOrEnd } from '../../core/full-pass-check.js';
import { LIGHT_SLICE } from '../../core/sliced-read.js';
import { StoreOf } from '../../core/store.port.js';
import { routedHost, validityMoments } from '../certificates/certificate-choice.js';
import { servingChoice } from '../certificates/served-certificates.js';
import { QuietSpan } from '../core/quiet-span.js';
import { type FollowedRoutes, RouteIndex } from '../core/route-index.js';
import { isOnHostNetwork } from './backend-addresses.js';
import { LocalBackends } from './local-backends.js';
import { OwnProxy } from './own-proxy.js';
import { type RouteFacts, routeTable, serverTarget, type TableRoute } from './route-table.js';

/** What all hosts depend on. */
export interface Surroundings extends Pick<RouteFacts, 'self' | 'relays' | 'policy' | 'verifiesTargets' | 'console'> {
  /** The value of `acme.ca_url`. */
  readonly caUrl: string;
}

interface TableHost {
  readonly routes: readonly TableRoute[];
  readonly certificate: RouteCertificateRecord | undefined;
  /** Its instances on this member. */
  readonly ownIds: readonly number[];
  /** Of the stored rows from which the proxies of all members derive its configuration. */
  readonly digest: bigint;
}

/** One for each port of the instance that gets requests of the route. */
function watchedClaims(claim: RouteClaim): RouteClaim[] {
  const { redirect, http_port: httpPort } = claim.options;
  if (redirect) return [];
  return httpPort ? [claim, { ...claim, port: Number(httpPort) }] : [claim];
}

/** What this member's proxy serves for each host. It decides again only for the hosts that a change concerns, and tells the driver. */
@Injectable()
export class HostTable {
  /** Each is called with the routes of a host whose entry was made again or removed. */
  readonly onRoutes: ((before: readonly TableRoute[], after: readonly TableRoute[]) => void)[] = [];
  /** The digests of all hosts in one, as of the last complete update. */
  digest = 0n;
  private partialDigest = 0n;
  private readonly entries = new Map<string, TableHost>();
  private followed: FollowedRoutes | undefined;
  private surroundings: Surroundings | undefined;
  private span = new QuietSpan();

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(RouteIndex) private readonly index: RouteIndex,
    @Inject(LocalBackends) readonly backends: LocalBackends,
    @Inject(OwnProxy) private readonly own: OwnProxy,
  ) {}

  /** A certificate has become valid, or has expired. */
  get isOutdated(): boolean {
    return !this.span.covers(clock.nowMs());
  }

  /** The targets of the server's own routes, and the ports of services on the host's network. Only administrators choose these. */
  get hostSockets(): Socket[] {
    const ofServer = this.index.rows.claimsOfInstance(SERVER_ID).flatMap(watchedClaims);
    return [
      ...ofServer.flatMap((claim) => serverTarget(claim, this.surroundings?.console) ?? []),
      ...this.backends.guarded.filter(isOnHostNetwork),
    ];
  }

  idOf(route: Pick<RouteClaim, 'host' | 'path'>): string | undefined {
    return this.entries.get(route.host)?.routes.find(({ name }) => name === routeName(route))?.id;
  }

  /** One call at a time. @param onChange Is called when a further update is needed, until {@link clear}. */
  async update(surroundings: Surroundings, onChange: () => void): Promise<void> {
    const { due } = (this.followed ??= this.index.follow(onChange));
    if (this.isOutdated || !isDeepStrictEqual(surroundings, this.surroundings)) {
      this.surroundings = surroundings;
      this.span = new QuietSpan();
      due.review(this.entries.keys());
    }
    for (;;) {
      await this.index.caughtUp();
      for (const id of this.backends.takeChanged()) due.add(this.index.rows.hostsServedBy(id));
      const hosts = due.take(LIGHT_SLICE);
      try {
        for (const host of hosts) this.updateHost(host, surroundings);
      } catch (error) {
        due.add(hosts);
        throw error;
      }
      if (due.isEmpty && !this.backends.hasChanged) break;
      await nextTurn();
    }
    this.backends.endInheritance();
    this.digest = this.partialDigest;
    if (this.index.isComparable && !this.isOutdated) checkOrEnd(() => this.compareWithFullPass(surroundings));
  }

  /** Stops following the database, and leaves the driver without hosts for its next call. */
  clear(): void {
    this.followed?.end();
    this.followed = undefined;
    for (const [host, { ownIds }] of this.entries) {
      for (const id of ownIds) this.backends.follow(id, [], []);
      this.set(host, undefined);
    }
    this.backends.endInheritance();
    this.digest = this.partialDigest;
  }

  private updateHost(host: string, surroundings: Surroundings): void {
    const { rows } = this.index;
    const ownIds = this.ownIdsOf(host, surroundings.self);
    for (const id of new Set([...(this.entries.get(host)?.ownIds ?? []), ...ownIds])) {
      const claims = rows.claimsOfInstance(id).filter(({ nodeId }) => nodeId === surroundings.self);
      this.backends.follow(id, claims.flatMap(watchedClaims), rows.backendsOf(id));
    }
    this.set(host, this.derive(host, surroundings));
  }

  private ownIdsOf(host: string, self: number): number[] {
    return this.index.rows.servedClaimsOf(host).flatMap(({ nodeId, instanceId }) => (nodeId === self ? instanceId : []));
  }

  private derive(host: string, surroundings: Surroundings): TableHost | undefined {
    const { rows } = this.index;
    const claims = rows.servedClaimsOf(host);
    if (claims.length === 0) return undefined;
    const nowMs = clock.nowMs();
    const { candidates = [], served } = routedHost(rows, host, servingChoice(surroundings.caUrl, nowMs)) ?? {};
    this.span.note(nowMs, candidates.flatMap(validityMoments));
    const ownIds = this.ownIdsOf(host, surroundings.self);
    const reported = claims.flatMap(({ instanceId }) => rows.backendsOf(instanceId));
    const backends = [...reported, ...ownIds.flatMap((id) => this.backends.recordsOf(id))];
    const own = rows.storedOf(host);
    const stored = [own.claims, reported.filter(({ state }) => state === 'online'), served?.id, served?.fingerprint, ...own.kept];
    return {
      routes: routeTable({ ...surroundings, claims, backends }, this.entries.get(host)?.routes ?? [], nowMs),
      certificate: served,
      ownIds,
      digest: BigInt(`0x${hash('sha256', JSON.stringify(stored)).slice(0, 32)}`),
    };
  }

  private set(host: string, after: TableHost | undefined): void {
    const before = this.entries.get(host);
    if (before === undefined && after === undefined) return;
    const certificate = after?.certificate;
    if (certificate !== before?.certificate) {
      // It is empty if the row has just gone. That commit makes the host due again.
      const pem = certificate && this.store.readNow((view) => readCertificatePem(view, certificate.id));
      if (pem !== '') this.own.driver?.setCertificate(host, pem);
    }
    this.own.driver?.setRoutes(host, after?.routes ?? []);
    this.partialDigest ^= (before?.digest ?? 0n) ^ (after?.digest ?? 0n);
    if (after === undefined) this.entries.delete(host);
    else this.entries.set(host, after);
    for (const tell of this.onRoutes) tell(before?.routes ?? [], after?.routes ?? []);
  }

  private compareWithFullPass(surroundings: Surroundings): void {
    for (const host of new Set([...this.entries.keys(), ...this.index.rows.hosts()]))
      invariant(isDeepStrictEqual(this.entries.get(host), this.derive(host, surroundings)), `the routes of ${host} follow every change`);
  }
}
