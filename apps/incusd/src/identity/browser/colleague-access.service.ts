import { randomBytes } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import type { AuthClientToken, AuthClientTokensPost, AuthRecoveryCodes, AuthRecoveryStatus } from '@incus/api/access/sharing.js';
import { quote } from '@incus/api/values/go-text.js';
import {
  type Colleague,
  colleagueOf,
  colleagueOfRecoveryCode,
  countRecoveryCodes,
  deleteRecoveryCode,
  replaceRecoveryCodes,
} from '@incus/db/repositories/access/auth-colleagues.repository.js';
import type { Holder } from '@incus/db/repositories/access/auth-holders.js';
import type { Store, View } from '@incus/db/store/store.js';
import { requireRights } from '../../core/access/commit-rights.js';
import { StoreOf } from '../../core/store.port.js';
import { ColleagueClients } from '../certificates/colleague-clients.js';
import { hashOf } from '../tokens/token-holders.js';
import { currentLogin, idOf, isAdministrator, namedHolder, ownHolder, ownIdOf } from './holders.js';
import { auditAs, AuthLoginsService, loginFailed, type NewLogin } from './logins.service.js';
import type { Visitor } from './visitor.js';

const CODE_COUNT = 8;
/** 32 characters that are hard to confuse. 24 of them are 120 bits, which nobody can guess at any rate. */
const CODE_ALPHABET = 'abcdefghjkmnpqrstvwxyz0123456789';
const CODE_LENGTH = 24;

const newCode = (): string =>
  [...randomBytes(CODE_LENGTH)]
    .map((byte) => CODE_ALPHABET[byte % CODE_ALPHABET.length])
    .join('')
    .replace(/.{4}(?=.)/g, '$&-');

const hashOfCode = (code: string): string => hashOf(code.toLowerCase().replace(/[\s-]/g, ''));

const holderOf = ({ name }: Colleague): Holder => ({ kind: 'user', holder: name, certificateId: null });

/** `recovery-codes` and `client-tokens` below `/1.0/x-auth`: how a colleague gets in without an administrator (decision 147). */
@Injectable()
export class ColleagueAccessService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(AuthLoginsService) private readonly logins: AuthLoginsService,
    @Inject(ColleagueClients) private readonly clients: ColleagueClients,
  ) {}

  recoveryStatus(visitor: Visitor): Promise<AuthRecoveryStatus> {
    return this.store.read((view) => {
      try {
        return { available: true, unused: countRecoveryCodes(view, this.ownColleague(view, visitor)) };
      } catch (error) {
        if (error instanceof Fault && error.kind === 'forbidden') return { available: false, unused: 0 };
        throw error;
      }
    });
  }

  /** @throws Fault `forbidden` */
  async replaceCodes(visitor: Visitor): Promise<AuthRecoveryCodes> {
    const codes = Array.from({ length: CODE_COUNT }, newCode);
    const identity = await this.store.transaction(async (tx) => {
      requireRights(tx, visitor.caller.requestor);
      const colleague = this.ownColleague(tx, visitor);
      replaceRecoveryCodes(tx, colleague, codes.map(hashOfCode));
      return idOf(holderOf(colleague));
    });
    visitor.audit({ objects: [identity] });
    return { identity, codes };
  }

  /** The transaction that creates the login deletes the code. @throws Fault `unauthenticated` */
  async logIn(visitor: Visitor, code: string): Promise<NewLogin> {
    const hash = hashOfCode(code);
    const find = (view: View): Holder => {
      const colleague = colleagueOfRecoveryCode(view, hash);
      if (colleague === undefined) throw loginFailed('the recovery code was already used, was replaced or is invalid');
      return holderOf(colleague);
    };
    // A stranger's attempt ends here, and does not delay transactions.
    const stored = await this.store.read(find);
    auditAs(visitor, stored);
    return this.logins.create(visitor, stored, (tx, now) => {
      const holder = find(tx);
      deleteRecoveryCode(tx, hash);
      const endMs = now.getTime() + this.logins.defaultLifetimeMs(now);
      return { holder, method: 'recovery-code', passkeyId: null, parentId: null, isTemporary: false, endMs };
    });
  }

  /** @throws Fault `forbidden`, `not-found`, `conflict` */
  async clientToken(visitor: Visitor, { identity }: AuthClientTokensPost): Promise<AuthClientToken> {
    const isOwn = identity === '' || identity === ownIdOf(visitor.caller);
    if (!isOwn && !isAdministrator(visitor.caller))
      throw new Fault('forbidden', 'Only an administrator of the server can create a client token for somebody else');
    const token = await this.clients.issueToken(visitor.caller, (view) =>
      isOwn ? this.ownColleague(view, visitor) : requireColleague(view, namedHolder(view, identity)),
    );
    visitor.audit({ objects: [token.identity] });
    return token;
  }

  /** @throws Fault `forbidden` */
  private ownColleague(view: View, visitor: Visitor): Colleague {
    if (currentLogin(view, visitor, this.logins.now().toISOString())?.isTemporary === true)
      throw new Fault('forbidden', 'This would outlast the expiry that was set for this login. Log in with a link that has no --expiry');
    return requireColleague(view, ownHolder(view, visitor));
  }
}

function requireColleague(view: View, holder: Holder): Colleague {
  const colleague = colleagueOf(view, holder);
  if (colleague !== undefined) return colleague;
  throw new Fault(
    'forbidden',
    `Recovery codes and client tokens are for colleagues, and ${quote(idOf(holder))} is not one. See "incus project share --help"`,
  );
}
