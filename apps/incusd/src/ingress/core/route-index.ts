import { setImmediate as nextTurn } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { Injectable } from '@nestjs/common';
import { invariant } from '@incus/base/invariant.js';
import { keptLocksOfHost, listKeptLocks } from '@incus/db/repositories/ingress/former-routes.repository.js';
import { routeBackendsOfInstance } from '@incus/db/repositories/ingress/proxies.repository.js';
import {
  findRouteCertificate,
  listRouteCertificateIds,
  routeCertificateIdsOfProject,
} from '@incus/db/repositories/ingress/route-certificates.repository.js';
import {
  claimChangeOf,
  listRoutedInstances,
  routeClaimsOfInstance,
  routedInstancesOfProject,
} from '@incus/db/repositories/ingress/routes.repository.js';
import { SharedFacts } from '@incus/db/store/shared-facts.js';
import type { Commit, Revision, Store, View } from '@incus/db/store/store.js';
import { firstOf } from '../../core/first-of.js';
import { CHECKED_MAX, checkOrEnd, IS_CHECKED } from '../../core/full-pass-check.js';
import { LIGHT_SLICE } from '../../core/sliced-read.js';
import { StoreOf } from '../../core/store.port.js';
import { DueHosts } from './due-hosts.js';
import { RouteRows } from './route-rows.js';

export interface FollowedRoutes {
  /** At first all hosts. It also gets the names of changed certificates, which may have no route. */
  readonly due: DueHosts;
  end(): void;
}

/**
 * Keeps the rows of all routes in memory while something follows them, and tells each follower which hosts have changed (decision 129).
 * A commit costs lookups only for the instances and certificates that it has changed.
 */
@Injectable()
export class RouteIndex {
  /** They match the database after {@link caughtUp}, until the next turn of the event loop. */
  rows = new RouteRows();
  private readonly followers = new Map<DueHosts, () => void>();
  private readonly changedInstances = new Set<number>();
  private readonly changedCertificates = new Set<number>();
  private readonly changedKeptHosts = new Set<string>();
  private readonly renamedProjects = new Set<number>();
  private state: 'unlisted' | 'loading' | 'following' = 'unlisted';
  private heard: Revision | undefined;
  private unwatch: (() => void) | undefined;

  constructor(@StoreOf private readonly store: Store) {}

  /** @param onChange The follower should call {@link caughtUp}, and then take its due hosts. */
  follow(onChange: () => void = () => undefined): FollowedRoutes {
    const due = new DueHosts();
    due.review(this.rows.names());
    return { due, end: this.join(due, onChange) };
  }

  /** For a request. If nothing follows the routes, it reads them all in slices. */
  async use<T>(work: (rows: RouteRows) => T | Promise<T>): Promise<T> {
    const end = this.join(new DueHosts(), () => undefined);
    try {
      await this.caughtUp();
      return await work(this.rows);
    } finally {
      end();
    }
  }

  async caughtUp(): Promise<void> {
    while (this.hasWork) {
      this.store.readNow((view) => this.readSlice(new SharedFacts().over(view)));
      if (this.hasWork) await nextTurn();
    }
    if (this.followers.size === 0) return;
    this.state = 'following';
    if (this.isComparable) checkOrEnd(() => this.store.readNow((view) => this.compareWithFullPass(view)));
  }

  /** Whether a test should now compare what it has derived from the rows with a full pass. */
  get isComparable(): boolean {
    return IS_CHECKED && !this.hasWork && this.heard === this.store.revision && this.rows.hostCount <= CHECKED_MAX;
  }

  private join(due: DueHosts, onChange: () => void): () => void {
    this.unwatch ??= this.store.watch((commit) => this.hear(commit), { onGap: () => this.startOver() });
    this.followers.set(due, onChange);
    return () => {
      this.followers.delete(due);
      if (this.followers.size === 0) this.forget();
    };
  }

  private forget(): void {
    this.unwatch?.();
    this.unwatch = undefined;
    this.rows = new RouteRows();
    this.changedInstances.clear();
    this.changedCertificates.clear();
    this.changedKeptHosts.clear();
    this.renamedProjects.clear();
    this.state = 'unlisted';
  }

  private get hasWork(): boolean {
    const changes = this.changedInstances.size + this.changedCertificates.size + this.changedKeptHosts.size + this.renamedProjects.size;
    return this.followers.size > 0 && (this.state === 'unlisted' || changes > 0);
  }

  private startOver(): void {
    this.state = 'unlisted';
    this.announce();
  }

  private announce(): void {
    for (const onChange of this.followers.values()) onChange();
  }

  private hear({ changes, revision }: Commit): void {
    this.heard = revision;
    for (const change of changes) {
      const row = change.after ?? change.before;
      if (change.table === 'route_certificates') this.changedCertificates.add(Number(row?.['id']));
      if (change.table === 'former_routes') this.changedKeptHosts.add(String(row?.['host']));
      const claims = claimChangeOf(change);
      if (change.table === 'projects' && change.before && change.after && change.before['name'] !== change.after['name'])
        this.renamedProjects.add(Number(row?.['id']));
      if (claims !== undefined && (claims.mayAdd || this.rows.hasInstance(claims.id))) this.changedInstances.add(claims.id);
      const reported = change.table === 'route_backends' ? Number(row?.['instance_id']) : undefined;
      if (reported !== undefined && this.rows.hasInstance(reported)) this.changedInstances.add(reported);
    }
    if (this.hasWork) this.announce();
  }

  private readSlice(view: View): void {
    if (this.state === 'unlisted') {
      for (const id of [...this.rows.instanceIds(), ...listRoutedInstances(view)]) this.changedInstances.add(id);
      for (const id of [...this.rows.certificateIds(), ...listRouteCertificateIds(view)]) this.changedCertificates.add(id);
      for (const host of [...this.rows.keptHosts(), ...listKeptLocks(view).map((one) => one.host)]) this.changedKeptHosts.add(host);
      this.state = 'loading';
    }
    for (const project of this.renamedProjects) {
      for (const id of routedInstancesOfProject(view, project)) this.changedInstances.add(id);
      for (const id of routeCertificateIdsOfProject(view, project)) this.changedCertificates.add(id);
      for (const host of this.rows.keptHosts()) this.changedKeptHosts.add(host);
      this.renamedProjects.delete(project);
    }
    // Certificates come first: a wildcard then has few hosts to make due.
    for (const id of firstOf(this.changedCertificates, LIGHT_SLICE)) {
      this.makeDue(this.rows.setCertificate(id, findRouteCertificate(view, id)));
      this.changedCertificates.delete(id);
    }
    for (const host of firstOf(this.changedKeptHosts, LIGHT_SLICE)) {
      this.makeDue(this.rows.setKeptLocks(host, keptLocksOfHost(view, host)));
      this.changedKeptHosts.delete(host);
    }
    if (this.changedCertificates.size + this.changedKeptHosts.size > 0) return;
    for (const id of firstOf(this.changedInstances, LIGHT_SLICE)) {
      this.makeDue(this.rows.setInstance(id, { claims: routeClaimsOfInstance(view, id), backends: routeBackendsOfInstance(view, id) }));
      this.changedInstances.delete(id);
    }
  }

  private makeDue(hosts: readonly string[]): void {
    for (const due of this.followers.keys()) {
      if (this.state === 'loading') due.review(hosts);
      else due.add(hosts);
    }
  }

  private compareWithFullPass(view: View): void {
    const full = new RouteRows();
    for (const id of listRouteCertificateIds(view)) full.setCertificate(id, findRouteCertificate(view, id));
    for (const { host } of listKeptLocks(view)) full.setKeptLocks(host, keptLocksOfHost(view, host));
    for (const id of listRoutedInstances(view))
      full.setInstance(id, { claims: routeClaimsOfInstance(view, id), backends: routeBackendsOfInstance(view, id) });
    for (const name of new Set([...full.names(), ...this.rows.names()]))
      invariant(isDeepStrictEqual(contentOf(this.rows, name), contentOf(full, name)), `the rows of host ${name} follow every change`);
  }
}

function contentOf(rows: RouteRows, name: string): unknown {
  const { claims, kept } = rows.storedOf(name);
  return {
    claims,
    kept,
    backends: claims.map(({ instanceId }) => rows.backendsOf(instanceId)),
    hosts: [...rows.hostsOf(name)].sort(),
    certificates: [...rows.certificatesNamed(name)].sort((a, b) => a.id - b.id),
  };
}
