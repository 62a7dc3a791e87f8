import { BlockList, isIP } from 'node:net';
import type { JWTPayload } from 'jose';
import { Fault } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import type { OidcSettings } from '../../core/access/oidc-settings.js';

/**
 * Who a token is about: the claim that the administrator chose, else the e-mail address, else the subject.
 * @throws Fault `unauthenticated` when the chosen claim is missing
 */
export function userOf(payload: JWTPayload, claim: string): string {
  if (claim !== '') {
    const value = payload[claim];
    if (typeof value === 'string' && value !== '') return value;
    throw new Fault(
      'unauthenticated',
      `Failed to authenticate: the token has no claim ${quote(claim)} (oidc.claim), and neither has userinfo`,
    );
  }
  const { email, sub = '' } = payload;
  // An address that nobody verified may belong to somebody else.
  return typeof email === 'string' && email !== '' && !isUnverified(payload) ? email : sub;
}

/** Some issuers send the text "true" or "false", and some do not have the claim. */
const isUnverified = ({ email_verified: flag }: JWTPayload): boolean => String(flag ?? true).toLowerCase() !== 'true';

const isObject = (value: unknown): value is Readonly<Record<string, unknown>> => typeof value === 'object' && value !== null;

/** @param claim Its name as it is, or a path such as `realm_access.roles`. */
export const claimAt = (payload: JWTPayload, claim: string): unknown =>
  payload[claim] ?? claim.split('.').reduce<unknown>((value, name) => (isObject(value) ? value[name] : undefined), payload);

/** The groups of a user at the issuer: a list, one name, or the keys of an object, as Zitadel sends its roles. */
export function groupsIn(payload: JWTPayload, claim: string): readonly string[] {
  const keysOf = (roles: object): string[] =>
    Object.entries(roles).flatMap(([key, value]) => (value === true || isObject(value) ? [key] : []));
  const names = [claimAt(payload, claim)].flat().flatMap((item) => (isObject(item) ? keysOf(item) : [item]));
  return names.filter((name): name is string => typeof name === 'string' && name !== '');
}

/** The `claim/…` members that match these groups. Keycloak sends paths such as `/engineering`, which match with or without the slash. */
export const memberNamesOf = (groups: readonly string[]): string[] =>
  groups.flatMap((group) => (group.startsWith('/') ? [group, group.slice(1)] : [group]));

/** Explains a name or a lack of groups that may surprise. */
export function notesOn(payload: JWTPayload, { claim, groupsClaim }: Pick<OidcSettings, 'claim' | 'groupsClaim'>): string[] {
  const notes: string[] = [];
  const { email } = payload;
  if (claim === '' && typeof email !== 'string')
    notes.push('The name is the subject, because the issuer sent no e-mail address. Add "email" to oidc.scopes, or set oidc.claim');
  else if (claim === '' && isUnverified(payload))
    notes.push(
      `The name is the subject, because the issuer marks ${quote(String(email))} as not verified (email_verified). ` +
        'Have the issuer verify it, or set oidc.claim: to "email" only if users cannot choose their own address',
    );
  if (claimAt(payload, `_claim_names.${groupsClaim}`) !== undefined && payload[groupsClaim] === undefined)
    notes.push(
      'The issuer left out the groups, because there are too many. Have it send only the groups that are assigned to the application',
    );
  return notes;
}

/** The issuer may say from which subnets a user comes (`incus.allowed_subnets`). @throws Fault `unauthenticated` */
export function checkSubnets(payload: JWTPayload, address: string): void {
  const subnets = payload['incus.allowed_subnets'];
  if (subnets === undefined) return;
  const refuse = (reason: string): never => {
    throw new Fault('unauthenticated', `Failed to authenticate: ${reason}`);
  };
  if (!Array.isArray(subnets)) return refuse('the claim incus.allowed_subnets is not a list');
  const allowed = new BlockList();
  for (const subnet of subnets) {
    const [network = '', bits = ''] = String(subnet).split('/');
    const version = isIP(network);
    const size = Number(bits);
    if (version === 0 || !/^\d+$/.test(bits) || size > (version === 4 ? 32 : 128))
      return refuse(`the claim incus.allowed_subnets has an invalid subnet ${quote(String(subnet))}`);
    allowed.addSubnet(network, size, version === 4 ? 'ipv4' : 'ipv6');
  }
  if (!allowed.check(address, isIP(address) === 6 ? 'ipv6' : 'ipv4'))
    refuse(`${quote(address)} is not among the subnets that the issuer allows`);
}
