import { Fault, invalid, notFound } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { listAuthGroups } from '@incus/db/repositories/access/auth-groups.repository.js';
import type { Holder } from '@incus/db/repositories/access/auth-holders.js';
import { type AuthLoginRecord, findAuthLogin } from '@incus/db/repositories/access/auth-logins.repository.js';
import { certificateExists, getCertificate } from '@incus/db/repositories/access/certificates.repository.js';
import type { View } from '@incus/db/store/store.js';
import { may } from '../../core/access/authorizer.js';
import type { Caller } from '../../core/access/caller.js';
import { SERVER } from '../../core/access/entitlements.js';
import type { Visitor } from './visitor.js';

/** Which identities can have logins, links and passkeys. `docs/decisions/0037-browser-logins.md` gives the reasons. */

const NOT_FOR_OIDC = 'OIDC users have no login links or passkeys, because the issuer decides their access. Log in at /oidc/login';
const NOT_FOR_LIMITED = 'Local users who are limited by the authorization scriptlet have no login links or passkeys of their own';
const NOT_FOR_TOKENS = 'Tokens are for programs, and have no login links or passkeys. For a person, use an identity user/NAME';

export const idOf = ({ kind, holder }: Holder): string => `${kind}/${holder}`;

export const ownIdOf = ({ requestor: { protocol, username } }: Caller): string => `${protocol === 'unix' ? 'admin' : protocol}/${username}`;

export const isAdministrator = (caller: Caller): boolean => may(caller, 'can_edit', SERVER);

/** Says whether the caller may see and end the logins and passkeys of a holder. */
export function managedBy(caller: Caller): (holder: Holder) => boolean {
  const [managesAll, own] = [isAdministrator(caller), ownIdOf(caller)];
  return (holder) => managesAll || idOf(holder) === own;
}

/** The login of the request, as the database has it now. @throws Fault `unauthenticated` if it has ended during the request */
export function currentLogin(view: View, { login }: Visitor, now: string): AuthLoginRecord | undefined {
  const current = login && findAuthLogin(view, now, 'id', login.id);
  if (login !== undefined && current === undefined) throw new Fault('unauthenticated', 'This login has just ended. Log in again');
  return current;
}

/** @throws Fault `forbidden` for a caller that can have no login */
export function ownHolder(view: View, { caller: { identity, scriptlet }, showsJwt }: Visitor): Holder {
  switch (identity.kind) {
    case 'unix':
      if (scriptlet !== undefined) throw new Fault('forbidden', NOT_FOR_LIMITED);
      return { kind: 'admin', holder: identity.username, certificateId: null };
    case 'admin':
    case 'user':
      return { kind: identity.kind, holder: identity.name, certificateId: null };
    case 'tls':
      if (showsJwt) throw new Fault('forbidden', NOT_FOR_TOKENS);
      if (!certificateExists(view, identity.fingerprint))
        throw new Fault('forbidden', 'Login links and passkeys need a certificate that is in the trust store');
      return certificateHolder(view, identity.fingerprint);
    case 'oidc':
      throw new Fault('forbidden', NOT_FOR_OIDC);
    case 'token':
      throw new Fault('forbidden', NOT_FOR_TOKENS);
    case 'member':
    case 'anonymous':
      throw new Fault('forbidden', 'not authorized');
    default:
      return identity satisfies never;
  }
}

/** The identity that an administrator names. @throws Fault `invalid`, `not-found` */
export function namedHolder(view: View, id: string): Holder {
  const [, kind, name = ''] = /^([a-z]+)\/(.+)$/s.exec(id) ?? [];
  if (kind === 'tls') return certificateHolder(view, name);
  if (kind === 'oidc' || kind === 'claim') throw invalid(NOT_FOR_OIDC);
  if (kind === 'token') throw invalid(NOT_FOR_TOKENS);
  if (kind !== 'user') throw invalid(`Invalid identity ${quote(id)}: write user/NAME or tls/FINGERPRINT, or leave it out for yourself`);
  if (!listAuthGroups(view).some(({ members }) => members.some((member) => member.kind === kind && member.name === name)))
    throw notFound(`Identity ${quote(id)} is in no group. Add it to one, or give it a role: incus auth login-link ${id} --role viewer`);
  return { kind, holder: name, certificateId: null };
}

function certificateHolder(view: View, prefix: string): Holder {
  const { id, fingerprint, type, name } = getCertificate(view, prefix);
  if (type !== 'client') throw invalid(`Certificate ${quote(name)} is of type ${type}. Only a client certificate can have a login`);
  return { kind: 'tls', holder: fingerprint, certificateId: id };
}
