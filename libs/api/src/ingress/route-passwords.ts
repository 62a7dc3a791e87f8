/** The value of the option `password`. The proxy checks it for every request, so its hash is a fast one (decision 139). */
import { quote } from '../values/go-text.js';
import { byteLength, type Check } from '../values/value-checks.js';
import { linesOf } from './value-parts.js';

// Node and browsers both have these.
declare const atob: (base64: string) => string;
declare const btoa: (bytes: string) => string;
declare const TextEncoder: new () => { encode(text: string): Uint8Array };
declare const crypto: {
  readonly subtle: { digest(algorithm: 'SHA-256', bytes: Uint8Array): Promise<ArrayBuffer> };
};

/** The value for a route that does not ask for the password of a name above it. */
export const NO_PASSWORD = 'none';

const USERS_MAX = 16;
const STRONG = { lengthMin: 12, charactersMin: 5 };
const SCHEME = '{SSHA256}';
const DIGEST_BYTES = 32;
const SALT_BYTES = 12;
/** The digest and 4 to 32 bytes of salt. */
const HASH = /^\{SSHA256\}(?:[A-Za-z\d+/]{4}){12,20}(?:[A-Za-z\d+/]{4}|[A-Za-z\d+/]{3}=|[A-Za-z\d+/]{2}==)?$/;
/** What htpasswd and its like write. It must not pass for the password itself. */
const OTHER_HASH = /^(\$[a-z\d]{1,8}\$.*\$|\{[A-Z][A-Z\d-]*\}.)/;

export interface SaltedDigest {
  /** SHA-256 of the password and then the salt. */
  readonly digest: Uint8Array;
  readonly salt: Uint8Array;
}

export interface RouteUser {
  readonly name: string;
  /** As it was written. */
  readonly secret: string;
}

export const routeUsersOf = (value = ''): RouteUser[] =>
  linesOf(value === NO_PASSWORD ? '' : value).map((line) => {
    const [name = '', ...rest] = line.split(':');
    return { name, secret: rest.join(':') };
  });

/** @returns Undefined for a password in the clear. */
export function parseHash(secret: string): SaltedDigest | undefined {
  if (!HASH.test(secret)) return undefined;
  const bytes = Uint8Array.from(atob(secret.slice(SCHEME.length)), (character) => character.charCodeAt(0));
  return { digest: bytes.slice(0, DIGEST_BYTES), salt: bytes.slice(DIGEST_BYTES) };
}

/** It never quotes what may be a password. */
export const passwordsError: Check = (value) => {
  if (value === NO_PASSWORD) return undefined;
  const users = routeUsersOf(value);
  if (users.length === 0 || users.length > USERS_MAX) return `A route can have 1 to ${USERS_MAX} users`;
  for (const { name, secret } of users) {
    if (secret === '' || !/^[^\s\p{Cc}]+$/u.test(name) || byteLength(name) > 64)
      return 'Write USER:PASSWORD, one in each line. A user name has no spaces, and at most 64 bytes';
    if (secret.length > 200 || /\p{Cc}/u.test(secret)) return `The password of ${quote(name)} is too long, or has a control character`;
    if (/,[\w.@-]+:./.test(secret))
      return `The password of ${quote(name)} looks like a list of users. Give each a line or a flag of its own`;
    if (OTHER_HASH.test(secret) && parseHash(secret) === undefined)
      return `The password of ${quote(name)} is a hash that routes cannot check, such as those of htpasswd. Give the password itself`;
  }
  return undefined;
};

/** For new passwords only, so that a stored one blocks no other change. Whoever reads a fast hash can try billions of short ones. */
export const weakPasswordError: Check = (value) => {
  const isWeak = (password: string): boolean => password.length < STRONG.lengthMin || new Set(password).size < STRONG.charactersMin;
  const weak = routeUsersOf(value).find(({ secret }) => isWeak(secret));
  if (weak === undefined) return undefined;
  return `The password of ${quote(weak.name)} is too easy to guess. It needs at least ${STRONG.lengthMin} characters, and ${STRONG.charactersMin} different ones`;
};

/**
 * The same value, in which each password in the clear is replaced by its hash.
 * @param route Its name. The salt follows from it, so instances that share a route and a password have the same value.
 * @throws Error for a password that routes cannot have
 */
export async function hashedPasswords(value: string, route: string): Promise<string> {
  const error = passwordsError(value) ?? weakPasswordError(value);
  if (error !== undefined) throw new Error(error);
  if (value === NO_PASSWORD) return value;
  const lines = routeUsersOf(value).map(
    async ({ name, secret }) => `${name}:${parseHash(secret) ? secret : await hashOf(secret, `${route} ${name}`)}`,
  );
  return (await Promise.all(lines)).join('\n');
}

const sha256 = async (text: string, more: Iterable<number> = []): Promise<Uint8Array> =>
  new Uint8Array(await crypto.subtle.digest('SHA-256', Uint8Array.of(...new TextEncoder().encode(text), ...more)));

async function hashOf(password: string, login: string): Promise<string> {
  const salt = (await sha256(login)).slice(0, SALT_BYTES);
  return SCHEME + btoa(String.fromCharCode(...(await sha256(password, salt)), ...salt));
}
