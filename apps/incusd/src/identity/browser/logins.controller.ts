import { Controller, Delete, Get, Inject, Post } from '@nestjs/common';
import { RouteConfig } from '@nestjs/platform-fastify';
import type { FastifyRequest } from 'fastify';
import { invalid } from '@incus/base/fault.js';
import type { AuthLoginLinksPost, AuthLoginPost, AuthLoginProof, AuthMethods } from '@incus/api/access/auth-login.js';
import { AuthLoginLinksPostSchema, AuthLoginPostSchema } from '@incus/api/access/auth-login.schema.js';
import type { AuthClientTokensPost } from '@incus/api/access/sharing.js';
import { AuthClientTokensPostSchema } from '@incus/api/access/sharing.schema.js';
import { decode } from '@incus/api/values/decode.js';
import { isTrusted } from '../../core/access/caller.js';
import { readJson } from '../../core/http/body.js';
import { filteredSlices } from '../../core/http/list.js';
import { streamed } from '../../core/http/streamed-list.js';
import { type Reply, sync } from '../../core/http/reply.js';
import { HttpRequest, Json, type ListQuery, ListQueryOf, PathName } from '../../core/http/request.js';
import { type Logins, LoginsOf } from '../logins.js';
import { ColleagueAccessService } from './colleague-access.service.js';
import { LASTING_COOKIE_S, loginCookie } from './login-cookie.js';
import { LoginLinksService } from './login-links.service.js';
import { AuthLoginsService, type NewLogin } from './logins.service.js';
import { ANSWER_BYTES_MAX } from './passkey-answer.js';
import { PasskeysService } from './passkeys.service.js';
import { type Visitor, VisitorOf } from './visitor.js';

const NO_STORE = { 'cache-control': 'no-store' };

interface WayIn {
  /** For the audit log. */
  readonly protocol: string;
  readonly logIn: () => Promise<NewLogin>;
}

@Controller('1.0/x-auth')
export class AuthLoginsController {
  constructor(
    @Inject(AuthLoginsService) private readonly logins: AuthLoginsService,
    @Inject(LoginLinksService) private readonly links: LoginLinksService,
    @Inject(PasskeysService) private readonly passkeys: PasskeysService,
    @Inject(ColleagueAccessService) private readonly colleagues: ColleagueAccessService,
    @LoginsOf private readonly credentials: Logins,
  ) {}

  @Get('methods')
  @RouteConfig({ anonymous: true })
  methods(@VisitorOf visitor: Visitor): Reply {
    return sync({ oidc: this.credentials.reader !== undefined, passkey: this.passkeys.areOffered(visitor) } satisfies AuthMethods);
  }

  @Post('login-links')
  async link(@VisitorOf visitor: Visitor, @Json(AuthLoginLinksPostSchema) post: AuthLoginLinksPost): Promise<Reply> {
    return sync(await this.links.create(visitor, post), undefined, NO_STORE);
  }

  /** The body is not read. */
  @Post('login/options')
  @RouteConfig({ anonymous: true, changesNothing: true, body: 'stream' })
  options(@VisitorOf visitor: Visitor): Reply {
    return sync(this.passkeys.loginOptions(visitor), undefined, NO_STORE);
  }

  @Post('login')
  @RouteConfig({ anonymous: true, body: 'stream' })
  async logIn(@VisitorOf visitor: Visitor, @HttpRequest request: FastifyRequest): Promise<Reply> {
    const [way, ...others] = this.waysIn(visitor, decode(AuthLoginPostSchema, await readJson(request, ANSWER_BYTES_MAX)));
    if (way === undefined || others.length > 0) throw invalid('A login needs either "token", "passkey" or "recovery_code"');
    if (visitor.site === undefined) throw invalid('A login needs HTTPS');
    if (!isTrusted(visitor.caller)) visitor.audit({ user: '', protocol: way.protocol });
    const { proof, cookie, expiresAt, isSliding } = await way.logIn();
    const maxAgeS = isSliding ? LASTING_COOKIE_S : Math.ceil((Date.parse(expiresAt) - this.logins.now().getTime()) / 1000);
    const headers = { ...NO_STORE, 'set-cookie': loginCookie(visitor.site, cookie, maxAgeS) };
    return sync({ proof, expires_at: expiresAt } satisfies AuthLoginProof, undefined, headers);
  }

  @Delete('login')
  async logOut(@VisitorOf visitor: Visitor): Promise<Reply> {
    await this.logins.logOut(visitor);
    return sync(undefined, undefined, visitor.site && { 'set-cookie': loginCookie(visitor.site, '', 0) });
  }

  @Get('logins')
  async list(@VisitorOf visitor: Visitor, @ListQueryOf query: ListQuery): Promise<Reply> {
    return streamed(filteredSlices(await this.logins.list(visitor), query.filter));
  }

  @Delete('logins/:id')
  async revoke(@VisitorOf visitor: Visitor, @PathName('id') id: string): Promise<Reply> {
    await this.logins.revoke(visitor, id);
    return sync();
  }

  @Get('recovery-codes')
  async recoveryStatus(@VisitorOf visitor: Visitor): Promise<Reply> {
    return sync(await this.colleagues.recoveryStatus(visitor));
  }

  /** The body is not read. */
  @Post('recovery-codes')
  @RouteConfig({ body: 'stream' })
  async recoveryCodes(@VisitorOf visitor: Visitor): Promise<Reply> {
    return sync(await this.colleagues.replaceCodes(visitor), undefined, NO_STORE);
  }

  @Post('client-tokens')
  async clientToken(@VisitorOf visitor: Visitor, @Json(AuthClientTokensPostSchema) post: AuthClientTokensPost): Promise<Reply> {
    return sync(await this.colleagues.clientToken(visitor, post), undefined, NO_STORE);
  }

  private waysIn(visitor: Visitor, { token, passkey, recovery_code: code }: Required<AuthLoginPost>): WayIn[] {
    const ways: WayIn[] = [];
    if (token !== '') ways.push({ protocol: 'link', logIn: () => this.links.logIn(visitor, token) });
    if ((passkey ?? null) !== null) ways.push({ protocol: 'passkey', logIn: () => this.passkeys.logIn(visitor, passkey) });
    if (code !== '') ways.push({ protocol: 'recovery-code', logIn: () => this.colleagues.logIn(visitor, code) });
    return ways;
  }
}
