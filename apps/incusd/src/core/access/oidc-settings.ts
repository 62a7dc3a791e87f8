import type { ServerConfigValues } from '@incus/api/server/server-config.js';

/** How the administrator wants people to log in (`oidc.*`). */
export interface OidcSettings {
  readonly issuer: string;
  readonly clientId: string;
  /** Empty for a public client, which is the usual case: the command line could not keep one. */
  readonly clientSecret: string;
  /** Empty: tokens must be issued for the client id. */
  readonly audience: string;
  readonly scopes: readonly string[];
  /** Claim that names the user; empty: the e-mail address, else the subject. */
  readonly claim: string;
  /** Claim that lists the groups a user is in at the issuer. */
  readonly groupsClaim: string;
  /** For issuers whose access tokens look like ID tokens. */
  readonly acceptsIdTokens: boolean;
}

/** @returns Undefined while there is no issuer or no client id. */
export function oidcSettings(config: ServerConfigValues): OidcSettings | undefined {
  const [issuer, clientId] = [config.text('oidc.issuer'), config.text('oidc.client.id')];
  if (issuer === '' || clientId === '') return undefined;
  const scopes = config.text('oidc.scopes').split(/[,\s]+/);
  return {
    issuer,
    clientId,
    clientSecret: config.text('oidc.client.secret'),
    audience: config.text('oidc.audience'),
    scopes: scopes.filter((scope) => scope !== ''),
    claim: config.text('oidc.claim'),
    groupsClaim: config.text('oidc.groups.claim'),
    acceptsIdTokens: config.bool('oidc.accept_id_tokens'),
  };
}
