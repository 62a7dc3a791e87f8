import type { IncomingMessage } from 'node:http';
import { isUpgraded, type Transport, type TransportRequest, type Upgraded } from '@incus/client/transport.js';
import { loginOffer, type LoginOffer, logIn } from './oidc-login.js';
import type { OidcTokenFile, OidcTokens } from './oidc-tokens.js';

/** Shows the token of the person who logged in, and asks for a login when the server wants one. */
export class OidcTransport implements Transport {
  /** Requests that are refused at the same time wait for one login. */
  private login: Promise<void> | undefined;

  constructor(
    private readonly inner: Transport,
    private readonly tokens: OidcTokenFile,
  ) {}

  get baseUrl(): string {
    return this.inner.baseUrl;
  }

  get socketPath(): string {
    return this.inner.socketPath;
  }

  get serverCertificate(): string {
    return this.inner.serverCertificate;
  }

  request(request: TransportRequest): Promise<IncomingMessage> {
    return this.withLogin(request, (sent) => this.inner.request(sent));
  }

  upgrade(request: TransportRequest): Promise<Upgraded | IncomingMessage> {
    return this.withLogin(request, (sent) => this.inner.upgrade(sent));
  }

  close(): void {
    this.inner.close();
  }

  private async withLogin<T extends Upgraded | IncomingMessage>(
    request: TransportRequest,
    send: (request: TransportRequest) => Promise<T>,
  ): Promise<T> {
    const tokens = this.tokens.read();
    const answer = await send(withTokens(request, tokens));
    const offer = !isUpgraded(answer) && answer.statusCode === 401 ? loginOffer(answer.headers) : undefined;
    if (offer === undefined || isUpgraded(answer)) return answer;
    answer.resume();
    await this.renew(offer, tokens.access_token);
    const { body } = request;
    if (body !== undefined && typeof body !== 'string' && !(body instanceof Uint8Array))
      throw new Error('The login had expired and was renewed. Run the command again');
    return send(withTokens(request, this.tokens.read()));
  }

  /** @param refused The token that the server does not accept: another one may have been got since. */
  private renew(offer: LoginOffer, refused: string): Promise<void> {
    this.login ??= (async () => {
      const tokens = this.tokens.read();
      if (tokens.access_token === refused) this.tokens.write(await logIn(offer, tokens));
    })().finally(() => {
      this.login = undefined;
    });
    return this.login;
  }
}

/** The ID token goes along in the cookie that browsers use: it has claims that the access token may lack. Stock servers ignore it. */
const withTokens = (request: TransportRequest, { access_token: access, IDToken: id }: OidcTokens): TransportRequest => ({
  ...request,
  headers: { ...request.headers, authorization: `Bearer ${access}`, ...(id ? { cookie: `oidc_id=${id}` } : {}) },
});
