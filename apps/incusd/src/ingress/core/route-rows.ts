import { isDeepStrictEqual } from 'node:util';
import { wildcardOf } from '@incus/api/ingress/route-config.js';
import type { FormerRoute } from '@incus/db/repositories/ingress/former-routes.repository.js';
import type { RouteBackendRecord } from '@incus/db/repositories/ingress/proxies.repository.js';
import type { RouteCertificateRecord } from '@incus/db/repositories/ingress/route-certificates.repository.js';
import type { RouteClaim } from '@incus/db/repositories/ingress/routes.repository.js';
import { GroupedSets } from '../../core/grouped-sets.js';
import { claimsOfKeptLocks, type HostRows, type LockedClaim, lockedClaims } from './locked-claims.js';

interface OfInstance {
  readonly claims: readonly RouteClaim[];
  readonly backends: readonly RouteBackendRecord[];
}

const isUnusedLeaf = ({ source, unusedSinceMs }: RouteCertificateRecord): boolean => source === 'cluster' && unusedSinceMs !== null;

const NO_ROWS: HostRows = { claims: [], kept: [] };

/** What the hosts below a wildcard can inherit from these claims. */
const wildcardLocks = (claims: readonly RouteClaim[]): unknown[] =>
  claims
    .filter(({ host, options }) => host.startsWith('*.') && (options.allow || options.password))
    .map(({ projectId, host, path, options }) => [projectId, host, path, options.allow, options.password]);

/** The claims, kept locks, backends and certificates of routes in memory, by host. */
export class RouteRows {
  private readonly instances = new Map<number, OfInstance>();
  private readonly instancesByHost = new GroupedSets<string, number>();
  private readonly hostsByWildcard = new GroupedSets<string, string>();
  private readonly keptLocks = new Map<string, readonly FormerRoute[]>();
  private readonly keptHostsByWildcard = new GroupedSets<string, string>();
  private readonly certificates = new Map<number, RouteCertificateRecord>();
  private readonly certificatesByName = new GroupedSets<string, RouteCertificateRecord>();
  private readonly unusedLeaves = new GroupedSets<number, RouteCertificateRecord>();

  get hostCount(): number {
    return this.instancesByHost.size;
  }

  hosts(): Iterable<string> {
    return this.instancesByHost.keys();
  }

  /** The hosts of routes and of kept locks, and the names of certificates. */
  names(): Set<string> {
    return new Set([...this.hosts(), ...this.keptHosts(), ...this.certificatesByName.keys()]);
  }

  keptHosts(): Iterable<string> {
    return this.keptLocks.keys();
  }

  instanceIds(): Iterable<number> {
    return this.instances.keys();
  }

  certificateIds(): Iterable<number> {
    return this.certificates.keys();
  }

  hasInstance(id: number): boolean {
    return this.instances.has(id);
  }

  claimsOfInstance(id: number): readonly RouteClaim[] {
    return this.instances.get(id)?.claims ?? [];
  }

  /** As the members have reported them. None for an instance without routes. */
  backendsOf(id: number): readonly RouteBackendRecord[] {
    return this.instances.get(id)?.backends ?? [];
  }

  /** The claims are in the order of their instances. */
  storedOf(host: string): HostRows {
    const ids = [...this.instancesByHost.get(host)].sort((a, b) => a - b);
    const claims = ids.flatMap((id) => this.claimsOfInstance(id).filter((claim) => claim.host === host));
    return { claims, kept: this.keptLocks.get(host) ?? [] };
  }

  /** With the locks of the names above them. */
  claimsOf(host: string): LockedClaim[] {
    return lockedClaims(this.storedOf(host), this.storedAbove(host));
  }

  /** The same, and those that enforce the kept locks of the host. */
  servedClaimsOf(host: string): LockedClaim[] {
    const guards = this.keptLocks.has(host) ? claimsOfKeptLocks(this.storedOf(host), this.storedAbove(host)) : [];
    return [...this.claimsOf(host), ...guards];
  }

  /** The hosts whose requests the instance may get. */
  hostsServedBy(id: number): string[] {
    return this.claimsOfInstance(id).flatMap(({ host }) => [host, ...this.keptHostsByWildcard.get(host)]);
  }

  private storedAbove(host: string): HostRows {
    return wildcardOf(host) === host ? NO_ROWS : this.storedOf(wildcardOf(host));
  }

  /** The hosts with routes that a certificate with this name covers. */
  *hostsOf(name: string): Iterable<string> {
    if (name.startsWith('*')) yield* this.hostsByWildcard.get(name);
    else if (this.instancesByHost.get(name).size > 0) yield name;
  }

  /** Of all projects. */
  certificatesNamed(name: string): Iterable<RouteCertificateRecord> {
    return this.certificatesByName.get(name);
  }

  /** The certificates of the cluster's CA that are marked as unused. */
  unusedLeavesOf(projectId: number): Iterable<RouteCertificateRecord> {
    return this.unusedLeaves.get(projectId);
  }

  /** @returns The hosts that these locks cover. */
  setKeptLocks(host: string, locks: readonly FormerRoute[]): string[] {
    if (locks.length === 0) {
      this.keptLocks.delete(host);
      this.keptHostsByWildcard.delete(wildcardOf(host), host);
    } else {
      this.keptLocks.set(host, locks);
      this.keptHostsByWildcard.add(wildcardOf(host), host);
    }
    return [host, ...this.hostsByWildcard.get(host), ...this.keptHostsByWildcard.get(host)];
  }

  /** @returns The hosts that the instance had or has, and those that depend on them. */
  setInstance(id: number, { claims, backends }: OfInstance): string[] {
    const served = this.hostsServedBy(id);
    const hasSameLocks = isDeepStrictEqual(wildcardLocks(this.claimsOfInstance(id)), wildcardLocks(claims));
    const before = this.claimsOfInstance(id).map(({ host }) => host);
    const after = claims.map(({ host }) => host);
    for (const host of before.filter((one) => !after.includes(one))) {
      this.instancesByHost.delete(host, id);
      if (this.instancesByHost.get(host).size === 0) this.hostsByWildcard.delete(wildcardOf(host), host);
    }
    for (const host of after) {
      this.instancesByHost.add(host, id);
      this.hostsByWildcard.add(wildcardOf(host), host);
    }
    if (claims.length === 0) this.instances.delete(id);
    else this.instances.set(id, { claims, backends });
    const heirs = hasSameLocks ? [] : [...new Set([...before, ...after])].flatMap((host) => [...this.hostsByWildcard.get(host)]);
    return [...served, ...this.hostsServedBy(id), ...heirs];
  }

  /** @param after Undefined: it is gone. @returns The names that it had or has, and the hosts that they cover. */
  setCertificate(id: number, after: RouteCertificateRecord | undefined): string[] {
    const before = this.certificates.get(id);
    if (before !== undefined) {
      this.certificates.delete(id);
      for (const name of before.names) this.certificatesByName.delete(name, before);
      this.unusedLeaves.delete(before.projectId, before);
    }
    if (after !== undefined) {
      this.certificates.set(id, after);
      for (const name of after.names) this.certificatesByName.add(name, after);
      if (isUnusedLeaf(after)) this.unusedLeaves.add(after.projectId, after);
    }
    const names = new Set([...(before?.names ?? []), ...(after?.names ?? [])]);
    return [...names].flatMap((name) => [name, ...this.hostsOf(name)]);
  }
}
