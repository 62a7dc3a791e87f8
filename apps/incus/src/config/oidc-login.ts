import type { IncomingHttpHeaders } from 'node:http';
import { issuerReason } from '@incus/client/web/issuer-reason.js';
import type { Configuration, TokenEndpointResponse } from 'openid-client';
import { openBrowser } from '../output/browser.js';
import { printErrorLine, printLine } from '../output/stdio.js';
import { USER_AGENT } from '../version.js';
import type { OidcTokens } from './oidc-tokens.js';

/** Where a server wants people to log in. */
export interface LoginOffer {
  readonly issuer: string;
  readonly clientId: string;
  readonly audience: string;
  readonly scopes: string;
}

/** @returns Undefined when the server offers no login. */
export function loginOffer(headers: IncomingHttpHeaders): LoginOffer | undefined {
  const value = (name: string): string => String(headers[`x-incus-oidc-${name}`] ?? '');
  const [issuer, clientId] = [value('issuer'), value('clientid')];
  if (issuer === '' || clientId === '') return undefined;
  return { issuer, clientId, audience: value('audience'), scopes: value('scopes') || 'openid,offline_access' };
}

/** Gets new tokens: with the refresh token when that is still good, else by asking the person at the terminal. */
export async function logIn(offer: LoginOffer, before: OidcTokens): Promise<OidcTokens> {
  const [client, { ServiceClient }] = await Promise.all([import('openid-client'), import('@incus/client/web/service-client.js')]);
  const unusable = (error: unknown): never => {
    throw new Error(`OpenID Connect issuer ${offer.issuer} cannot be used: ${issuerReason(error)}`, { cause: error });
  };
  const url = new URL(offer.issuer);
  const configuration = await client
    .discovery(url, offer.clientId, undefined, client.None(), {
      [client.customFetch]: new ServiceClient({ userAgent: USER_AGENT }).fetch,
      execute: url.protocol === 'http:' ? [client.allowInsecureRequests] : [],
    })
    .catch(unusable);
  if (before.refresh_token) {
    try {
      return tokensOf(await client.refreshTokenGrant(configuration, before.refresh_token), before);
    } catch (error) {
      if (!(error instanceof client.ResponseBodyError)) unusable(error);
      // The issuer does not know it any more.
    }
  }
  try {
    return tokensOf(await askPerson(client, configuration, offer));
  } catch (error) {
    printErrorLine('Login failed. Try again, or contact the administrator of the issuer');
    throw new Error(issuerReason(error), { cause: error });
  }
}

async function askPerson(
  client: typeof import('openid-client'),
  configuration: Configuration,
  { audience, scopes }: LoginOffer,
): Promise<TokenEndpointResponse> {
  // Keycloak can require PKCE for device logins, too. Other issuers ignore parameters that they do not know.
  const verifier = client.randomPKCECodeVerifier();
  const begun = await client.initiateDeviceAuthorization(configuration, {
    scope: scopes.split(',').join(' '),
    code_challenge: await client.calculatePKCECodeChallenge(verifier),
    code_challenge_method: 'S256',
    ...(audience === '' ? {} : { audience }),
  });
  const url = begun.verification_uri_complete ?? begun.verification_uri;
  printLine(`URL: ${url}`);
  printLine(`Code: ${begun.user_code}\n`);
  openBrowser(url);
  return client.pollDeviceAuthorizationGrant(configuration, begun, { code_verifier: verifier });
}

/** @param before Its refresh and ID tokens stay when the issuer sends no new ones. */
const tokensOf = (answer: TokenEndpointResponse, before?: OidcTokens): OidcTokens => ({
  access_token: answer.access_token,
  token_type: 'Bearer',
  refresh_token: answer.refresh_token ?? before?.refresh_token,
  expiry: new Date(Date.now() + (answer.expires_in ?? 0) * 1000).toISOString(),
  IDToken: answer.id_token ?? before?.IDToken,
});
