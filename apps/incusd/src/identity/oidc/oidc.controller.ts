import { Controller, Get } from '@nestjs/common';
import { RouteConfig } from '@nestjs/platform-fastify';
import type { FastifyRequest } from 'fastify';
import { Fault, notFound } from '@incus/base/fault.js';
import { type Reply, redirectWith } from '../../core/http/reply.js';
import { HttpRequest } from '../../core/http/request.js';
import { type Logins, LoginsOf } from '../logins.js';
import { tokenIn } from './cookie-values.js';
import type { Issuer } from './issuer.js';
import { COOKIES, cookiesOf, loginChecks, loginCookie, noLogin, noSession, sessionCookies } from './login-cookies.js';

/** Where web interfaces are, and where they expect to be after a login. */
const PAGES = '/ui/';

/** Login of browsers: authorization code with PKCE. Everything that a login needs travels with the browser, so any member can finish it. */
@Controller('oidc')
export class OidcController {
  constructor(@LoginsOf private readonly logins: Logins) {}

  @Get('login')
  @RouteConfig({ anonymous: true, linked: true })
  async login(@HttpRequest request: FastifyRequest): Promise<Reply> {
    const issuer = this.issuer();
    const { randomNonce, randomPKCECodeVerifier, randomState } = await import('openid-client');
    const checks = { state: randomState(), nonce: randomNonce(), verifier: randomPKCECodeVerifier() };
    return redirectWith([loginCookie(checks)], await issuer.loginUrl(checks, `${originOf(request)}/oidc/callback`));
  }

  @Get('callback')
  @RouteConfig({ anonymous: true, linked: true })
  async callback(@HttpRequest request: FastifyRequest): Promise<Reply> {
    const issuer = this.issuer();
    const cookies = cookiesOf(request.raw);
    const checks = loginChecks(cookies);
    if (checks === undefined)
      throw new Fault('unauthenticated', 'No login was started in this browser, or it has expired. Open /oidc/login');
    const tokens = await issuer.finishLogin(new URL(request.url, originOf(request)), checks);
    // Tokens that the API would refuse are refused here, where the person sees the reason.
    await this.logins.reader?.read(tokens.access, tokens.id);
    return redirectWith([noLogin(), ...sessionCookies(tokens, cookies)], PAGES);
  }

  @Get('logout')
  @RouteConfig({ anonymous: true, linked: true })
  async logout(@HttpRequest request: FastifyRequest): Promise<Reply> {
    const issuer = this.issuer();
    const cookies = cookiesOf(request.raw);
    const id = tokenIn(cookies, COOKIES.id);
    // Without the issuer the browser is logged out here all the same.
    const elsewhere = await issuer.logoutUrl(id, originOf(request)).catch(() => undefined);
    return redirectWith(noSession(cookies), elsewhere ?? PAGES);
  }

  private issuer(): Issuer {
    const issuer = this.logins.reader?.issuer;
    if (issuer === undefined) throw notFound('not found');
    return issuer;
  }
}

const originOf = ({ headers }: FastifyRequest): string => `https://${headers.host ?? ''}`;
