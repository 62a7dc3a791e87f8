import { Inject, Injectable } from '@nestjs/common';
import { Fault, invalid, notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { Certificate, CertificatePut, CertificatesPost } from '@incus/api/access/certificate.js';
import { UNKNOWN_AUTHORITY } from '@incus/client/certificate-verdict.js';
import { addColleagueClient, colleagueOfToken } from '@incus/db/repositories/access/auth-colleagues.repository.js';
import {
  type CertificateContent,
  type CertificateRecord,
  type CertificateType,
  deleteCertificate,
  getCertificate,
  insertCertificate,
  listCertificates,
  updateCertificate,
} from '@incus/db/repositories/access/certificates.repository.js';
import { setApplicant } from '@incus/db/repositories/cluster/join-tokens.repository.js';
import type { Store, Tx } from '@incus/db/store/store.js';
import type { LifecycleAction } from '@incus/api/server/lifecycle-actions.js';
import { type Caller, DEFAULT_PROJECT, isTrusted } from '../../core/access/caller.js';
import { demand, may } from '../../core/access/authorizer.js';
import { type ObjectRef, SERVER } from '../../core/access/entitlements.js';
import { TrustStore } from '../../core/access/trust.js';
import { keepLimited, publicKeyOf } from '../../core/access/limited-keys.js';
import { requireJoinToken } from './join-token-check.js';
import { lifecycleEvent } from '../../core/events/event-hub.js';
import type { Operation } from '../../core/operations/operation.js';
import { StoreOf } from '../../core/store.port.js';
import { CertificateTokens } from './certificate-tokens.service.js';
import { type ClientCertificate, readBase64Certificate, readCertificate, readPemCertificate } from './client-certificate.js';
import { decodeToken, hashSecret } from './trust-token.js';
import { type TrustedClock, TrustedClockOf } from '../../core/member/trusted-clock.js';

/** How a request reached us, as far as a certificate can be taken from it. */
export interface ClientConnection {
  readonly isTls: boolean;
  /** DER; undefined when the client showed none. */
  readonly certificate: Buffer | undefined;
  /** Address without port. */
  readonly address: string;
}

/** The trust store: which client certificates open the API. There is no password of any kind. */
@Injectable()
export class CertificatesService {
  constructor(
    @StoreOf private readonly store: Store,
    @TrustStore private readonly trust: TrustStore,
    @Inject(CertificateTokens) private readonly tokens: CertificateTokens,
    @TrustedClockOf private readonly trustedClock: TrustedClock,
  ) {}

  async list(caller: Caller): Promise<Certificate[]> {
    const certificates = await this.store.read((view) => listCertificates(view));
    return certificates.filter((certificate) => isSeen(caller, certificate)).map(render);
  }

  /** @throws Fault `not-found` */
  async get(caller: Caller, prefix: string): Promise<Certificate> {
    const certificate = await this.store.read((view) => getCertificate(view, prefix));
    if (!isSeen(caller, certificate)) throw notFound('Certificate not found', coded('missing certificate'));
    return render(certificate);
  }

  /**
   * Adds a certificate, or makes a token that will let its holder do so.
   * @returns The fingerprint, or the token's operation.
   */
  async create(caller: Caller, post: CertificatesPost, connection: ClientConnection): Promise<string | Operation> {
    if (post.token && post.certificate !== '') throw invalid("Can't use certificate if token is requested");
    if (post.token && post.type !== 'client') throw invalid('Tokens can only be issued for client certificates');
    if (isTrusted(caller) && post.certificate === '' && !post.token) throw invalid('Client is already trusted');
    if (!isTrusted(caller) || !may(caller, 'can_create_certificates', SERVER)) return this.redeem(caller, post, connection);
    const type = certificateType(post.type);
    refuseIgnoredProjects(post);
    if (post.token) return this.tokens.issue(caller, post);
    const certificate =
      post.certificate === ''
        ? ownCertificate(connection, this.trustedClock.agreedMs())
        : readBase64Certificate(post.certificate, this.trustedClock.agreedMs());
    const { description, restricted } = post;
    await this.store.transaction(async (tx) => {
      const name = nameOf(post.name, certificate, connection);
      await insertCertificate(tx, {
        fingerprint: certificate.fingerprint,
        certificate: certificate.pem,
        type,
        name,
        description,
        restricted,
        projects: post.projects ?? [],
      });
      tx.emit(certificateEvent(caller, 'certificate-created', certificate.fingerprint));
    });
    return certificate.fingerprint;
  }

  /** Strangers and restricted clients need a token, and get what it says whatever they ask for. */
  private async redeem(caller: Caller, post: CertificatesPost, connection: ClientConnection): Promise<string> {
    const shown = post.token || post.trust_token === '' ? undefined : decodeToken(post.trust_token);
    if (shown === undefined) throw new Fault('forbidden', 'not authorized');
    if (shown.kind === 'join') return this.introduce(post, shown.token, connection);
    const own = ownCertificate(connection, this.trustedClock.agreedMs());
    // Asked first: a token that brings nothing is not used up.
    const problem = this.trust.problemOfShown(own.fingerprint, own.der);
    if (problem !== undefined)
      throw new Fault(
        'forbidden',
        problem === UNKNOWN_AUTHORITY ? 'Client certificate is not signed by the CA of this server' : `The ${problem}`,
      );
    const used = await this.store.transaction(async (tx) => {
      const owner = colleagueOfToken(tx, hashSecret(shown.token.secret));
      const token = this.tokens.redeem(tx, shown.token.secret, this.trustedClock.latestMs());
      const certificate = own;
      const content: CertificateContent = {
        fingerprint: certificate.fingerprint,
        certificate: certificate.pem,
        type: 'client',
        name: nameOf(token.name, certificate, connection),
        description: token.description,
        restricted: token.restricted,
        projects: token.projects,
      };
      await insertCertificate(tx, content);
      if (owner !== undefined) addColleagueClient(tx, owner, { certificateId: getCertificate(tx, certificate.fingerprint).id });
      tx.emit(certificateEvent(caller, 'certificate-created', certificate.fingerprint));
      return { token: token.id, fingerprint: certificate.fingerprint };
    });
    this.tokens.forget(used.token);
    return used.fingerprint;
  }

  /**
   * A machine shows its join token before it asks to join: from then on its certificate says who it is, and lets it see what it
   * has to bring. The token stays good until it is a member, and it is in the trust store from then on only.
   */
  private async introduce(
    post: CertificatesPost,
    shown: { readonly secret: string; readonly name: string },
    connection: ClientConnection,
  ): Promise<string> {
    const { fingerprint } =
      post.certificate === ''
        ? ownCertificate(connection, this.trustedClock.agreedMs())
        : readBase64Certificate(post.certificate, this.trustedClock.agreedMs());
    await this.store.transaction(async (tx) => setApplicant(tx, requireJoinToken(tx, shown, this.trustedClock.latestMs()), fingerprint));
    return fingerprint;
  }

  /** @param change Computes the new content from the current one, and may refuse (ETag). */
  async update(
    caller: Caller,
    prefix: string,
    connection: ClientConnection,
    change: (current: Certificate) => CertificatePut,
  ): Promise<void> {
    await this.store.transaction(async (tx) => {
      const current = getCertificate(tx, prefix);
      const put = change(render(current));
      const isRenewal = !may(caller, 'can_edit', objectOf(current));
      if (isRenewal) checkOwnChange(caller, current, put);
      refuseIgnoredProjects(put, current.projects);
      if (put.type !== current.type) throw invalid('The certificate type cannot be changed');
      const replaced =
        put.certificate !== '' && put.certificate !== current.certificate
          ? readPemCertificate(put.certificate, this.trustedClock.agreedMs())
          : undefined;
      if (isRenewal && replaced !== undefined) requireKeyOf(replaced, current, connection);
      await updateCertificate(tx, current, {
        fingerprint: replaced?.fingerprint ?? current.fingerprint,
        certificate: replaced?.pem ?? current.certificate,
        type: current.type,
        name: put.name,
        description: put.description,
        restricted: put.restricted,
        projects: put.projects ?? [],
      });
      if (this.trust.hasAuthority && replaced !== undefined && replaced.fingerprint !== current.fingerprint)
        keepLimited(tx, current, this.trustedClock.confirmedMs());
      tx.emit(certificateEvent(caller, 'certificate-updated', current.fingerprint));
    });
  }

  async remove(caller: Caller, prefix: string): Promise<void> {
    demand(caller, 'can_edit', { type: 'certificate', project: '', name: '' });
    await this.store.transaction((tx) => this.removeIn(tx, caller, prefix));
  }

  async removeIn(tx: Tx, caller: Caller, prefix: string): Promise<void> {
    const certificate = getCertificate(tx, prefix);
    await deleteCertificate(tx, certificate.id);
    if (this.trust.hasAuthority) keepLimited(tx, certificate, this.trustedClock.confirmedMs());
    tx.emit(certificateEvent(caller, 'certificate-deleted', certificate.fingerprint));
  }
}

const isOwn = (caller: Caller, certificate: CertificateRecord): boolean =>
  caller.identity.kind === 'tls' && caller.identity.fingerprint === certificate.fingerprint;

/** Who else has which projects is no business of those who are limited to some. */
const isSeen = (caller: Caller, certificate: CertificateRecord): boolean =>
  may(caller, 'can_view', objectOf(certificate)) || isOwn(caller, certificate);

const objectOf = ({ fingerprint }: CertificateRecord): ObjectRef => ({ type: 'certificate', project: '', name: fingerprint });

/** @param stored Projects that the entry has already; they may stay when its restriction is lifted. @throws Fault `invalid` */
function refuseIgnoredProjects({ restricted, projects }: CertificatePut, stored: readonly string[] = []): void {
  if (!restricted && (projects ?? []).some((project) => !stored.includes(project)))
    throw invalid('A certificate that is not restricted has access to every project. Set "restricted" (--restricted), or name no projects');
}

/** A restricted client may renew its certificate and nothing else. @throws Fault `forbidden` */
function checkOwnChange(caller: Caller, current: CertificateRecord, put: CertificatePut): void {
  const projects = put.projects ?? [];
  const same =
    put.restricted === current.restricted &&
    put.name === current.name &&
    put.type === current.type &&
    put.description === current.description &&
    projects.length === current.projects.length &&
    projects.every((project, index) => project === current.projects[index]);
  if (!same) throw new Fault('forbidden', 'Only the certificate can be changed');
  if (!isOwn(caller, current)) throw new Fault('forbidden', 'Certificate cannot be changed');
  // With a certificate of its own choice, a browser would outlast its login.
  if (caller.identity.kind === 'tls' && caller.identity.isLogin === true)
    throw new Fault('forbidden', 'A login by link or passkey cannot replace its certificate');
}

/** Otherwise a client could put its own restrictions on the public certificate of an administrator. @throws Fault `forbidden` */
function requireKeyOf(renewed: ClientCertificate, current: CertificateRecord, connection: ClientConnection): void {
  const proven = [current.certificate, connection.certificate].flatMap((certificate) => (certificate ? publicKeyOf(certificate) : []));
  if (proven.includes(publicKeyOf(renewed.der))) return;
  throw new Fault(
    'forbidden',
    'A renewal must prove that you have the new key. Connect with the new certificate, and send the output of "incus remote get-client-token" ' +
      'for the old one as a bearer token. Or keep the key, or ask an administrator',
  );
}

/** The certificate the client showed when it connected. @throws Fault `invalid` */
function ownCertificate(connection: ClientConnection, nowMs: number): ClientCertificate {
  if (!connection.isTls) throw invalid("Can't use TLS data on non-TLS link");
  if (connection.certificate === undefined) throw invalid('No client certificate provided');
  return readCertificate(connection.certificate, nowMs);
}

function nameOf(asked: string, certificate: ClientCertificate, connection: ClientConnection): string {
  if (asked !== '') return asked;
  return certificate.commonName === '' ? connection.address : certificate.commonName;
}

/** @throws Fault `invalid` */
function certificateType(text: string): CertificateType {
  if (text === 'client' || text === 'metrics') return text;
  if (text === 'server') throw invalid('Certificates of type server belong to cluster members. Add or remove the member instead');
  throw invalid('Invalid certificate type');
}

const render = (record: CertificateRecord): Certificate => ({
  name: record.name,
  type: record.type,
  restricted: record.restricted,
  projects: [...record.projects],
  certificate: record.certificate,
  description: record.description,
  fingerprint: record.fingerprint,
});

/** Certificates belong to the server; the contract announces them in the default project. */
const certificateEvent = (caller: Caller, action: LifecycleAction, fingerprint: string) => ({
  ...lifecycleEvent(caller, { action, path: ['certificates', fingerprint] }),
  project: DEFAULT_PROJECT,
});
