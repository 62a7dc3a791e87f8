/** Tells API tokens from those of OIDC, and lets scanners find one that was published by mistake. */
export const TOKEN_PREFIX = 'incus_';

export const PINNED_TOKENS_EXTENSION = 'x_pinned_tokens';

export interface ApiToken {
  /** The part whose hash the server stores. */
  readonly secret: string;
  /** Of the server's certificate, if the token pins it. */
  readonly fingerprint: string | undefined;
}

const API_TOKEN = new RegExp(String.raw`^(${TOKEN_PREFIX}[\w-]{43})(?:_([0-9a-f]{64}))?$`);

export function parseApiToken(text: string): ApiToken | undefined {
  const [, secret, fingerprint] = API_TOKEN.exec(text) ?? [];
  return secret === undefined ? undefined : { secret, fingerprint };
}

export const pinnedToken = (secret: string, fingerprint: string): string => `${secret}_${fingerprint}`;
