import type { IncomingMessage, ServerResponse } from 'node:http';
import { TLSSocket } from 'node:tls';
import type { Revocations } from '@incus/client/certificate-verdict.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { certificateRights, getCertificate } from '@incus/db/repositories/access/certificates.repository.js';
import { listJoinTokens } from '@incus/db/repositories/cluster/join-tokens.repository.js';
import { listNodes } from '@incus/db/repositories/cluster/nodes.repository.js';
import { readServerConfig } from '@incus/db/repositories/server/server-config.repository.js';
import { effectiveProject, type ProjectFeature } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { clock } from '../clock.js';
import type { Log } from '../log.js';
import { aligned, Loop } from '../loop.js';
import type { Authority } from './authority.js';
import type { Caller, Limits } from './caller.js';
import { ClientRoutes } from './client-routes.js';
import { ClientVerdicts } from './client-verdicts.js';
import { GroupRights } from './group-rights.js';
import { limitedKeys, publicKeyOf } from './limited-keys.js';
import { OpenFgaRights } from './openfga/openfga-rights.js';
import { peerCertificate } from './peer-certificate.js';
import { ScriptletRights } from './scriptlet/scriptlet-rights.js';
import { TlsConnections } from './tls-connections.js';
import { losesRights, type Rights, type TrustStore } from './trust.js';

/** How long a connection can outlast its certificate, and a revocation list its file. */
const REVIEW_MS = 10_000;

/** Tables whose change may change somebody's rights. */
const TABLES: ReadonlySet<string> = new Set([
  'config',
  'certificates',
  'certificates_projects',
  'projects',
  'nodes',
  'nodes_identities',
  'nodes_tokens',
]);

/** Members are known by their keys alone: a wrong clock or an old certificate must not cost the cluster its quorum. */
const isOfServer = (rights: Rights | undefined): boolean => rights?.isMember === true || rights?.isApplicant === true;

/**
 * Trusted certificates from the store, kept in memory and followed through the change feed: no query per request.
 * Rights that are taken away are gone at once, on open connections too.
 */
export class ReplicatedTrust implements TrustStore {
  readonly groups: GroupRights;
  readonly openFga: OpenFgaRights;
  readonly scriptlet: ScriptletRights;
  readonly routes: ClientRoutes;
  private rights: ReadonlyMap<string, Rights>;
  private measurers: ReadonlyMap<string, Rights>;
  private readonly connections = new TlsConnections();
  /** `core.trust_ca_certificates`: whoever the authority vouches for gets in without being known. */
  private trustsAuthority = false;
  /** The clients that got in that way, by fingerprint. */
  private readonly strangers = new Map<string, { readonly key: string; readonly der: Buffer }>();
  private readonly verdicts: ClientVerdicts;
  /** Ends the connections of certificates that have expired or were revoked. It rests while no client is connected. */
  readonly reviews: Loop;
  /** Read on first use. */
  private limited: ReadonlySet<string> | undefined;

  /** @param authority Where there is one, nobody gets in whom it does not vouch for. */
  constructor(
    private readonly store: Store,
    log: Log,
    private readonly authority?: Authority,
    nowMs: () => number = clock.nowMs,
  ) {
    this.verdicts = new ClientVerdicts(authority, nowMs);
    this.reviews = new Loop(
      () => this.review(),
      (err) => log.error({ err }, 'could not read ca.crl; the former revocation list stays in effect'),
    );
    if (authority !== undefined) this.reviews.every(aligned(REVIEW_MS));
    this.groups = new GroupRights(store, nowMs);
    this.openFga = new OpenFgaRights(store);
    this.scriptlet = new ScriptletRights(store, log);
    this.routes = new ClientRoutes(store, (fingerprint) => this.rights.get(fingerprint));
    this.rights = this.load();
    this.measurers = this.loadMeasurers();
    store.watch(
      (commit) => {
        if (commit.changes.some((change) => TABLES.has(change.table))) this.reload();
      },
      { onGap: () => this.reload() },
    );
  }

  admit(fingerprint: string, request: IncomingMessage, response: ServerResponse | undefined): Rights | undefined {
    const rights = this.rightsOf(fingerprint, request);
    if (rights !== undefined) this.use(fingerprint, rights, request, response);
    return rights;
  }

  admitKey(fingerprint: string, request: IncomingMessage, response: ServerResponse | undefined): Rights | undefined {
    const rights = this.rights.get(fingerprint);
    if (rights === undefined || isOfServer(rights) || this.problemOf(fingerprint) !== undefined) return undefined;
    this.use(fingerprint, rights, request, response);
    return rights;
  }

  private use(fingerprint: string, rights: Rights, request: IncomingMessage, response: ServerResponse | undefined): void {
    this.connections.use(fingerprint, request, response);
    if (!isOfServer(rights)) this.reviews.every(aligned(REVIEW_MS));
  }

  private async review(): Promise<void> {
    await this.verdicts.followRevocations().finally(() => this.dropRefused());
  }

  private dropRefused(): void {
    const clients = this.connections.holders().filter((fingerprint) => !isOfServer(this.rights.get(fingerprint)));
    for (const fingerprint of clients) if (this.problemOf(fingerprint) !== undefined) this.connections.drop(fingerprint);
    if (clients.length === 0 && this.authority === undefined) this.reviews.cancel();
  }

  problemOf(fingerprint: string): string | undefined {
    const stranger = this.strangers.get(fingerprint);
    const rights = this.rights.get(fingerprint) ?? this.measurers.get(fingerprint);
    if (stranger === undefined && (rights === undefined || isOfServer(rights))) return undefined;
    return this.verdicts.problemOf(
      fingerprint,
      () => stranger?.der ?? this.store.readNow((view) => getCertificate(view, fingerprint)).certificate,
    );
  }

  limitsOf({ identity, requestor }: Caller, request: IncomingMessage): (() => Limits | undefined) | undefined {
    if (identity.kind === 'unix' || identity.kind === 'anonymous') return undefined;
    const { protocol, username: name } = requestor;
    const ofOpenFga = identity.roles && this.openFga.follower(identity.roles);
    if (protocol !== 'tls') return ofOpenFga ?? this.groups.follower(requestor, request, identity.roles);
    if (this.rights.get(name)?.isApplicant === true) return undefined;
    const isKnown = this.rights.has(name);
    return () => {
      if (this.problemOf(name) !== undefined) return undefined;
      const rights = this.rights.get(name);
      if (rights === undefined) return !isKnown && this.trustsAuthority ? {} : undefined;
      const { projects } = rights;
      return ofOpenFga?.() ?? { projects, roles: projects === undefined ? undefined : this.groups.ofCertificate(name) };
    };
  }

  isMember(fingerprint: string): boolean {
    return this.rights.get(fingerprint)?.isMember === true;
  }

  get hasAuthority(): boolean {
    return this.authority !== undefined;
  }

  get revocations(): Revocations | undefined {
    return this.authority?.revocations;
  }

  problemOfShown(fingerprint: string, der: Buffer): string | undefined {
    return this.verdicts.problemOf(fingerprint, () => der);
  }

  private rightsOf(fingerprint: string, { socket }: IncomingMessage): Rights | undefined {
    const known = this.rights.get(fingerprint);
    if (known !== undefined) return this.problemOf(fingerprint) === undefined ? known : undefined;
    const der = this.hasAuthority && this.trustsAuthority && socket instanceof TLSSocket ? peerCertificate(socket) : undefined;
    if (der === undefined || this.problemOfShown(fingerprint, der) !== undefined) return undefined;
    const key = this.strangers.get(fingerprint)?.key ?? publicKeyOf(der);
    if (this.isLimited(key)) return undefined;
    this.strangers.set(fingerprint, { key, der });
    return { projects: undefined };
  }

  private isLimited(publicKey: string): boolean {
    this.limited ??= this.store.readNow(limitedKeys);
    return this.limited.has(publicKey);
  }

  effectiveProject(project: string, feature: ProjectFeature): string {
    return this.store.readNow((view) => effectiveProject(view, project, feature));
  }

  measuring(fingerprint: string): Rights | undefined {
    return this.problemOf(fingerprint) === undefined ? this.measurers.get(fingerprint) : undefined;
  }

  private reload(): void {
    const before = this.rights;
    this.rights = this.load();
    this.measurers = this.loadMeasurers();
    this.limited = undefined;
    for (const [fingerprint, { key }] of this.strangers) {
      if (this.trustsAuthority && !this.isLimited(key)) continue;
      this.strangers.delete(fingerprint);
      if (losesRights({ projects: undefined }, this.rights.get(fingerprint))) this.connections.drop(fingerprint);
    }
    for (const [fingerprint, rights] of before) if (losesRights(rights, this.rights.get(fingerprint))) this.connections.drop(fingerprint);
  }

  private loadMeasurers(): ReadonlyMap<string, Rights> {
    return this.store.readNow((view) => certificateRights(view, 'metrics'));
  }

  private load(): ReadonlyMap<string, Rights> {
    return this.store.readNow((view) => {
      this.trustsAuthority = isTrue(readServerConfig(view)['core.trust_ca_certificates']);
      // Whoever is joining asks with its token, and must not be cut off when an earlier attempt of its is forgotten.
      const members = listNodes(view).flatMap(({ identity, state }) =>
        identity === undefined || state === 'pending' ? [] : [identity.fingerprint],
      );
      const rights = members.map((fingerprint): [string, Rights] => [fingerprint, { projects: undefined, isMember: true }]);
      const applicants = listJoinTokens(view)
        .filter(({ applicant }) => applicant !== '')
        .map(({ applicant }): [string, Rights] => [applicant, { projects: new Set(), isApplicant: true }]);
      return new Map<string, Rights>([...applicants, ...certificateRights(view, 'client'), ...rights]);
    });
  }
}
