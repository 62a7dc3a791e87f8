import type { JSONWebKeySet, JWTPayload } from 'jose';
import type { Configuration } from 'openid-client';
import { Fault, messageOf } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import type { ServiceClient } from '@incus/client/web/service-client.js';
import { issuerReason } from '@incus/client/web/issuer-reason.js';
import { IssuerKeys } from './issuer-keys.js';
import type { OidcSettings } from '../../core/access/oidc-settings.js';

/** Clocks of issuer and members may differ by so much. */
const CLOCK_SKEW_S = 30;

/** Signatures that only the issuer can make. Without this list a client id could pass for a key, and `none` for a signature. */
const ALGORITHMS = ['RS256', 'RS384', 'RS512', 'PS256', 'PS384', 'PS512', 'ES256', 'ES384', 'ES512', 'EdDSA'];

/** What a login gave. */
export interface Tokens {
  readonly access: string;
  readonly refresh: string | undefined;
  readonly id: string | undefined;
  /** How long the refresh token is good for, in seconds, where the issuer says so. */
  readonly refreshLifetimeS: number | undefined;
}

/** The answer of the userinfo endpoint. */
export interface UserInfo {
  readonly claims: JWTPayload;
  /** Why there are no claims. */
  readonly refusal?: string;
}

/** What must come back from the issuer for a login that began here. */
export interface LoginChecks {
  readonly state: string;
  readonly nonce: string;
  readonly verifier: string;
}

/**
 * The OpenID Connect issuer that the administrator configured. Nothing that a client sends makes us ask another one. The libraries
 * are loaded with the first login: servers without OpenID Connect do not pay for them.
 */
export class Issuer {
  private configuration: Promise<Configuration> | undefined;
  private readonly keys: IssuerKeys;

  constructor(
    readonly settings: OidcSettings,
    private readonly web: ServiceClient,
    private readonly nowMs: () => number,
  ) {
    this.keys = new IssuerKeys(() => this.fetchKeys(), nowMs);
  }

  /** Checks the signature and audience of an access token. @throws Fault `unauthenticated`, `unavailable` when the issuer is needed and does not answer */
  async verify(access: string): Promise<JWTPayload> {
    const { audience, clientId } = this.settings;
    const payload = await this.signed(access);
    const audiences = [payload.aud ?? []].flat();
    if (audience !== '' && !audiences.includes(audience)) throw refused(`the token is not for the audience ${quote(audience)}`);
    const isOurs = audiences.includes(clientId) || payload['azp'] === clientId || payload['client_id'] === clientId;
    if (audience === '' && !isOurs) throw refused(`the token was not issued for the client ${quote(clientId)}`);
    return payload;
  }

  /** Checks an ID token. @param atS When it must have been valid, in seconds since 1970; default: now. @throws Fault as {@link verify} */
  async verifyId(id: string, atS?: number): Promise<JWTPayload> {
    const { clientId } = this.settings;
    const payload = await this.signed(id, atS === undefined ? undefined : atS * 1000);
    if (![payload.aud ?? []].flat().includes(clientId)) throw refused(`the token was not issued for the client ${quote(clientId)}`);
    return payload;
  }

  /** @param subject The answer must be about this person. @throws Fault `unavailable` when the issuer is down or busy */
  async userInfo(access: string, subject: string): Promise<UserInfo> {
    const [{ fetchUserInfo }, configuration] = await Promise.all([import('openid-client'), this.discovered()]);
    if (configuration.serverMetadata().userinfo_endpoint === undefined) return { claims: {}, refusal: 'the issuer has no such endpoint' };
    try {
      return { claims: await fetchUserInfo(configuration, access, subject) };
    } catch (error) {
      if (isOutage(error)) throw this.silent(error);
      return { claims: {}, refusal: issuerReason(error) };
    }
  }

  /** Where the browser logs in. */
  async loginUrl(checks: LoginChecks, redirectUri: string): Promise<string> {
    const { calculatePKCECodeChallenge, buildAuthorizationUrl } = await import('openid-client');
    const { audience, scopes } = this.settings;
    const url = buildAuthorizationUrl(await this.discovered(), {
      redirect_uri: redirectUri,
      scope: scopes.join(' '),
      state: checks.state,
      nonce: checks.nonce,
      code_challenge: await calculatePKCECodeChallenge(checks.verifier),
      code_challenge_method: 'S256',
      ...(audience === '' ? {} : { audience }),
    });
    return url.href;
  }

  /** @param callback The address at which the browser came back. @throws Fault `unauthenticated` */
  async finishLogin(callback: URL, { state, nonce, verifier }: LoginChecks): Promise<Tokens> {
    const { authorizationCodeGrant } = await import('openid-client');
    const configuration = await this.discovered();
    const checks = { expectedState: state, expectedNonce: nonce, pkceCodeVerifier: verifier, idTokenExpected: true };
    return tokensOf(await this.asked(authorizationCodeGrant(configuration, callback, checks)));
  }

  /** @throws Fault `unauthenticated` when the refresh token is no longer good */
  async refresh(token: string): Promise<Tokens> {
    const { refreshTokenGrant } = await import('openid-client');
    return tokensOf(await this.asked(refreshTokenGrant(await this.discovered(), token)));
  }

  /** Where the browser ends its session with the issuer. @returns Undefined where the issuer has no such page. */
  async logoutUrl(id: string | undefined, back: string): Promise<string | undefined> {
    const configuration = await this.discovered();
    if (configuration.serverMetadata().end_session_endpoint === undefined || id === undefined) return undefined;
    const { buildEndSessionUrl } = await import('openid-client');
    return buildEndSessionUrl(configuration, { id_token_hint: id, post_logout_redirect_uri: back }).href;
  }

  private async signed(token: string, atMs = this.nowMs()): Promise<JWTPayload> {
    const [{ jwtVerify }, configuration] = await Promise.all([import('jose'), this.discovered()]);
    try {
      const { payload } = await jwtVerify(token, this.keys.find, {
        issuer: configuration.serverMetadata().issuer,
        algorithms: ALGORITHMS,
        clockTolerance: CLOCK_SKEW_S,
        requiredClaims: ['sub', 'exp'],
        currentDate: new Date(atMs),
      });
      if (payload.sub === '') throw refused('the token names no user');
      return payload;
    } catch (error) {
      throw error instanceof Fault ? error : refused(tokenErrorText(error), error);
    }
  }

  private async discovered(): Promise<Configuration> {
    const asked = this.configuration ?? this.discover();
    this.configuration = asked;
    try {
      return await asked;
    } catch (error) {
      if (this.configuration === asked) this.configuration = undefined;
      throw this.silent(error);
    }
  }

  private async discover(): Promise<Configuration> {
    const { allowInsecureRequests, ClientSecretPost, customFetch, discovery, None } = await import('openid-client');
    const { issuer, clientId, clientSecret } = this.settings;
    const url = new URL(issuer);
    return discovery(url, clientId, undefined, clientSecret === '' ? None() : ClientSecretPost(clientSecret), {
      // Whoever configures an issuer without TLS means it.
      ...(url.protocol === 'http:' ? { execute: [allowInsecureRequests] } : {}),
      [customFetch]: this.web.fetch,
    });
  }

  private async fetchKeys(): Promise<JSONWebKeySet> {
    const { jwks_uri: address } = (await this.discovered()).serverMetadata();
    if (address === undefined) throw this.silent(new Error('it names no keys (jwks_uri)'));
    try {
      const { status, text } = await this.web.call(address);
      if (status !== 200) throw new Error(`${address} answered ${status}`);
      return JSON.parse(text) as JSONWebKeySet;
    } catch (error) {
      throw this.silent(error);
    }
  }

  /** The issuer's refusals are the caller's; what else goes wrong is the connection's. */
  private async asked<T>(answer: Promise<T>): Promise<T> {
    try {
      return await answer;
    } catch (error) {
      throw isRefusal(error) ? refused(issuerReason(error), error) : this.silent(error);
    }
  }

  private silent(cause: unknown): Fault {
    if (cause instanceof Fault) return cause;
    const reason = issuerReason(cause);
    const text = `OpenID Connect issuer ${quote(this.settings.issuer)} cannot be used: ${reason}. Check oidc.issuer and the connection to it`;
    return new Fault('unavailable', text, {}, { cause });
  }
}

export const refused = (reason: string, cause?: unknown): Fault =>
  new Fault('unauthenticated', `Failed to authenticate: ${reason}`, {}, cause === undefined ? undefined : { cause });

/** Errors of openid-client about an answer that came, and said no or something else than was agreed. */
function isRefusal(error: unknown): boolean {
  const { name = '', code = '' } = error as { readonly name?: string; readonly code?: string };
  if (['ResponseBodyError', 'AuthorizationResponseError', 'WWWAuthenticateChallengeError'].includes(name)) return true;
  return name === 'ClientError' && !isOutage(error) && !/RESPONSE_IS_NOT/.test(code);
}

/** Errors of openid-client after which a retry may succeed. */
function isOutage(error: unknown): boolean {
  const {
    cause,
    code = '',
    status: own,
  } = error as { readonly cause?: { status?: number }; readonly code?: string; readonly status?: number };
  const status = own ?? cause?.status;
  if (status !== undefined) return status === 408 || status === 429 || status >= 500;
  // Errors of the connection are wrapped without a code.
  return !code.startsWith('OAUTH_') || /TIMEOUT|ABORT/.test(code);
}

/** Adds advice to an error of jose. */
function tokenErrorText(error: unknown): string {
  const { claim, payload } = error as { readonly claim?: string; readonly payload?: JWTPayload };
  if (claim !== 'iss' || payload?.iss === undefined) return messageOf(error);
  const advice = payload['ver'] === '1.0' ? '. Set requestedAccessTokenVersion to 2 in the manifest of the app in Entra ID' : '';
  return `${messageOf(error)}: the token is from ${quote(payload.iss)}${advice}`;
}

const tokensOf = (answer: {
  readonly access_token: string;
  readonly refresh_token?: string;
  readonly id_token?: string;
  readonly refresh_expires_in?: unknown;
}): Tokens => ({
  access: answer.access_token,
  refresh: answer.refresh_token,
  id: answer.id_token,
  refreshLifetimeS: typeof answer.refresh_expires_in === 'number' && answer.refresh_expires_in > 0 ? answer.refresh_expires_in : undefined,
});
