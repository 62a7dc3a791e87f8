import { createHash, randomBytes } from 'node:crypto';

/** What a client shows to be trusted: the part of a trust token that counts. */
export interface ShownToken {
  readonly secret: string;
}

export type TokenKind =
  | { readonly kind: 'trust'; readonly token: ShownToken }
  /** Of `incus cluster add`; `name` is that of the member-to-be. */
  | { readonly kind: 'join'; readonly token: ShownToken & { readonly name: string } }
  | undefined;

/** @returns Undefined when the text is no token: base64 of JSON with what each kind must have. */
export function decodeToken(text: string): TokenKind {
  let value: unknown;
  try {
    value = JSON.parse(Buffer.from(text, 'base64').toString('utf8'));
  } catch {
    return undefined;
  }
  if (typeof value !== 'object' || value === null) return undefined;
  const token = value as Readonly<Record<string, unknown>>;
  const { addresses, secret, fingerprint } = token;
  const complete = Array.isArray(addresses) && addresses.length > 0 && isText(secret) && isText(fingerprint);
  if (!complete) return undefined;
  const name = token['server_name'];
  if (isText(name)) return { kind: 'join', token: { secret, name } };
  return isText(token['client_name']) ? { kind: 'trust', token: { secret } } : undefined;
}

const isText = (value: unknown): value is string => typeof value === 'string' && value !== '';

/**
 * Stands in a listed token for the secret that nobody knows any more. Not empty: clients take a token without a secret for
 * the name of a server.
 */
export const FORGOTTEN_SECRET = 'forgotten';

/** 64 hexadecimal digits. */
export const newSecret = (): string => randomBytes(32).toString('hex');

/** Secrets are random and long, so a plain hash tells nothing about them. */
export const hashSecret = (secret: string): string => createHash('sha256').update(secret).digest('hex');
