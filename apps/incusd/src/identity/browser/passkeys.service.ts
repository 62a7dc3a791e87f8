import { randomUUID } from 'node:crypto';
import { isIP } from 'node:net';
import { Inject, Injectable } from '@nestjs/common';
import type * as WebAuthn from '@simplewebauthn/server';
import { Fault, invalid, messageOf, notFound } from '@incus/base/fault.js';
import { withoutBrackets } from '@incus/base/host-port.js';
import type { AuthPasskey, AuthPasskeysPost } from '@incus/api/access/auth-login.js';
import { ZERO_TIME } from '@incus/api/values/envelope.js';
import { quote } from '@incus/api/values/go-text.js';
import type { Holder } from '@incus/db/repositories/access/auth-holders.js';
import {
  type AuthPasskeyRecord,
  deleteAuthPasskey,
  findAuthPasskey,
  insertAuthPasskey,
  listAuthPasskeys,
  recordAuthPasskeyUse,
  passkeysOf,
} from '@incus/db/repositories/access/auth-passkeys.repository.js';
import { getCertificate } from '@incus/db/repositories/access/certificates.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { lifecycleEvent } from '../../core/events/event-hub.js';
import { ServerCertificate } from '../../core/member/certificate.js';
import { StoreOf } from '../../core/store.port.js';
import { CHALLENGE_LIFETIME_MS, Challenges } from './challenges.js';
import { currentLogin, idOf, managedBy, ownHolder } from './holders.js';
import { auditAs, AuthLoginsService, loginFailed, type NewLogin } from './logins.service.js';
import { readAnswer } from './passkey-answer.js';
import type { Visitor } from './visitor.js';
import { loadWebAuthn } from './webauthn-loader.js';

// The server asks for no extension with binary input, which the library's types allow and JSON cannot hold.
type PublicKeyCredentialRequestOptionsJSON = Omit<WebAuthn.PublicKeyCredentialRequestOptionsJSON, 'extensions'>;
type PublicKeyCredentialCreationOptionsJSON = Omit<WebAuthn.PublicKeyCredentialCreationOptionsJSON, 'extensions'> & {
  extensions?: { credProps?: boolean };
};

const LOGIN = 'login';
const registrationOf = (holder: Holder): string => `a passkey of ${idOf(holder)}`;

const NAME_MAX = 100;
const STALE_CHALLENGE = 'the challenge is invalid, has expired or was already used. Try again';

/** `/1.0/x-auth/passkeys`: WebAuthn credentials, and logins with them. */
@Injectable()
export class PasskeysService {
  private readonly challenges: Challenges;

  constructor(
    @StoreOf private readonly store: Store,
    @ServerCertificate certificate: ServerCertificate,
    @Inject(AuthLoginsService) private readonly logins: AuthLoginsService,
  ) {
    this.challenges = new Challenges(certificate, () => logins.now().getTime());
  }

  areOffered({ site }: Visitor): boolean {
    return hasHostName(site);
  }

  async list(caller: Caller): Promise<AuthPasskey[]> {
    return (await this.store.read(listAuthPasskeys)).filter(managedBy(caller)).map(render);
  }

  async registrationOptions(visitor: Visitor): Promise<PublicKeyCredentialCreationOptionsJSON> {
    const { hostname: host } = this.siteOf(visitor);
    const { holder, userName, known } = await this.store.read((view) => {
      const own = registrant(view, visitor, this.logins.now());
      const name = own.kind === 'tls' ? getCertificate(view, own.holder).name : own.holder;
      return { holder: own, userName: name, known: passkeysOf(view, own).map(({ credential }) => credential) };
    });
    const challenge = this.challenges.issue(registrationOf(holder));
    return (await loadWebAuthn()).registrationOptions({ host, userName, known, challenge, timeoutMs: CHALLENGE_LIFETIME_MS });
  }

  /** @throws Fault `invalid`, `forbidden`, `conflict` */
  async register(visitor: Visitor, { name, response }: AuthPasskeysPost): Promise<AuthPasskey> {
    const refused = (reason: string): Fault => invalid(`Cannot register the passkey: ${reason}`);
    if (name.trim() === '' || name.length > NAME_MAX) throw refused(`it needs a name of at most ${NAME_MAX} characters`);
    const { hostname: host, origin } = this.siteOf(visitor);
    const [uuid, now, { challenge }] = [randomUUID(), this.logins.now(), readAnswer(response)];
    const purpose = registrationOf(await this.store.read((view) => registrant(view, visitor, now)));
    if (!this.challenges.isValid(challenge, purpose)) throw refused(STALE_CHALLENGE);
    const { verifyRegistration } = await loadWebAuthn();
    const verified = await verifyRegistration(response, { host, origins: [origin], challenge }).catch((error: unknown) => {
      throw refused(messageOf(error));
    });
    const passkey = await this.store.transaction(async (tx) => {
      const content = { ...registrant(tx, visitor, now), ...verified, uuid, name, origin, createdAt: now.toISOString() };
      if (!this.challenges.use(tx, challenge, now)) throw refused(STALE_CHALLENGE);
      insertAuthPasskey(tx, content);
      tx.emit(lifecycleEvent(visitor.caller, { action: 'auth-passkey-created', path: ['x-auth', 'passkeys', uuid] }));
      return content;
    });
    visitor.audit({ objects: [`/1.0/x-auth/passkeys/${uuid}`] });
    return render({ ...passkey, lastUsedAt: null });
  }

  /** @throws Fault `not-found` */
  async remove({ caller, audit }: Visitor, uuid: string): Promise<void> {
    const isManaged = managedBy(caller);
    const id = await this.store.transaction(async (tx) => {
      const passkey = findAuthPasskey(tx, 'uuid', uuid);
      if (passkey === undefined || !isManaged(passkey)) throw notFound(`Passkey ${quote(uuid)} not found`);
      deleteAuthPasskey(tx, passkey.id);
      tx.emit(lifecycleEvent(caller, { action: 'auth-passkey-deleted', path: ['x-auth', 'passkeys', uuid] }));
      return idOf(passkey);
    });
    audit({ objects: [id] });
  }

  /** For strangers too: it stores nothing, and does not load the library. */
  loginOptions(visitor: Visitor): PublicKeyCredentialRequestOptionsJSON {
    const { hostname: rpId } = this.siteOf(visitor);
    return { rpId, challenge: this.challenges.issue(LOGIN), timeout: CHALLENGE_LIFETIME_MS, userVerification: 'required' };
  }

  /** @throws Fault `unauthenticated`, `invalid` */
  async logIn(visitor: Visitor, answer: unknown): Promise<NewLogin> {
    const { credential, challenge } = readAnswer(answer);
    const find = (view: View): AuthPasskeyRecord => {
      const passkey = findAuthPasskey(view, 'credential', credential);
      if (passkey === undefined) throw loginFailed('this passkey is not registered here, or was deleted');
      return passkey;
    };
    const stored = await this.store.read(find);
    auditAs(visitor, stored);
    if (!this.challenges.isValid(challenge, LOGIN)) throw loginFailed(STALE_CHALLENGE);
    // Never the request's own Host: pages on other ports and subdomains can ask the browser for a signature, and pass it on.
    const { hostname: host } = new URL(stored.origin);
    const origins = [stored.origin, new URL(`https://${host}:${visitor.port ?? ''}`).origin];
    const { verifyAuthentication } = await loadWebAuthn();
    const counter = await verifyAuthentication(answer, { host, origins, challenge }, stored).catch((error: unknown) => {
      throw loginFailed(messageOf(error));
    });
    const lifetimeMs = this.logins.defaultLifetimeMs(this.logins.now());
    return this.logins.create(visitor, stored, (tx, now) => {
      const { id, kind, holder, certificateId, counter: last } = find(tx);
      if (id !== stored.id || (last > 0 && counter <= last)) throw loginFailed('the passkey was used at the same time. Try again');
      if (!this.challenges.use(tx, challenge, now)) throw loginFailed(STALE_CHALLENGE);
      recordAuthPasskeyUse(tx, id, counter, now.toISOString());
      const endMs = now.getTime() + lifetimeMs;
      return { holder: { kind, holder, certificateId }, method: 'passkey', passkeyId: id, parentId: null, isTemporary: false, endMs };
    });
  }

  /** @throws Fault `invalid` where passkeys do not work */
  private siteOf({ site }: Visitor): URL {
    if (!hasHostName(site)) throw invalid('Passkeys need HTTPS at a host name. Browsers do not allow them at an IP address');
    return site;
  }
}

const hasHostName = (site: URL | undefined): site is URL => site !== undefined && isIP(withoutBrackets(site.hostname)) === 0;

/** @throws Fault `forbidden` for a caller that may not register a passkey */
function registrant(view: View, visitor: Visitor, now: Date): Holder {
  if (currentLogin(view, visitor, now.toISOString())?.isTemporary === true)
    throw new Fault('forbidden', 'A passkey would outlast the expiry that was set for this login. Log in with a link that has no --expiry');
  return ownHolder(view, visitor);
}

const render = (passkey: Omit<AuthPasskeyRecord, 'id'>): AuthPasskey => ({
  id: passkey.uuid,
  name: passkey.name,
  identity: idOf(passkey),
  host: new URL(passkey.origin).hostname,
  created_at: passkey.createdAt,
  last_used_at: passkey.lastUsedAt ?? ZERO_TIME,
});
