import type { IncomingMessage } from 'node:http';
import { Agent, request as httpsRequest } from 'node:https';
import type { AgentOptions, RequestOptions } from 'node:https';
import { createHash, X509Certificate } from 'node:crypto';
import type { SecureVersion, TLSSocket } from 'node:tls';
import { messageOf } from '@incus/base/fault.js';
import { withoutBrackets } from '@incus/base/host-port.js';
import { ConnectError } from './api-error.js';
import { exchange, exchangeUpgrade } from './http-exchange.js';
import type { Starter } from './http-exchange.js';
import { apiTokenOf } from './token-text.js';
import type { Transport, TransportRequest, Upgraded } from './transport.js';
import { systemAuthorities } from './web/authorities.js';

export interface TlsOptions {
  /** PEM. When given, the server must present exactly this certificate; names and dates do not matter then. */
  readonly serverCertificate?: string | undefined;
  /** The SHA-256 of that certificate, in hex. */
  readonly serverFingerprint?: string | undefined;
  /** An API token. If it pins a certificate, that counts unless one of the two fields above is given. */
  readonly token?: string | undefined;
  readonly clientCertificate?: string | undefined;
  readonly clientKey?: string | undefined;
  /** PEM of the authority in PKI mode: it must have signed the server's certificate. */
  readonly authority?: string | undefined;
  readonly env?: Readonly<Record<string, string | undefined>>;
}

/** Why a server could not be talked to, in the words of stock clients as far as they can be known. */
export function tlsFailureText(url: string, host: string, port: number, error: NodeJS.ErrnoException, verb = 'Get'): string {
  switch (error.code) {
    case 'ECONNREFUSED':
      return `${verb} "${url}": Unable to connect to: ${host}:${port} ([dial tcp ${host}:${port}: connect: connection refused])`;
    case 'ENOTFOUND':
      return `${verb} "${url}": lookup ${host}: no such host`;
    case 'ECONNRESET':
    case 'EPIPE':
      return `${verb} "${url}": the server ${host} closed the connection without a reply`;
    default:
      return `${verb} "${url}": ${error.message}`;
  }
}

/** In the words of stock clients. */
export const UNKNOWN_AUTHORITY = 'tls: failed to verify certificate: x509: certificate signed by unknown authority';

const TOKEN_WITHHELD = "The token was not sent. Give the server's current certificate or fingerprint, or use a token that pins it";

export { systemAuthorities };

const fingerprintOf = ({ raw }: X509Certificate): string => createHash('sha256').update(raw).digest('hex');

function parsed(pem: string): X509Certificate {
  try {
    return new X509Certificate(pem);
  } catch (cause) {
    throw new TypeError(`The certificate of the server is not valid PEM: ${messageOf(cause)}`, { cause });
  }
}

/** The fingerprint that the options demand. */
function pinOf({ serverCertificate, serverFingerprint }: TlsOptions): string | undefined {
  // OpenSSL prints it with colons.
  const given = serverFingerprint?.trim().replaceAll(':', '').toLowerCase();
  if (given !== undefined && !/^[0-9a-f]{64}$/.test(given))
    throw new TypeError('Invalid fingerprint of the server: use all 64 hexadecimal digits of "certificate_fingerprint" in "incus info"');
  if (serverCertificate === undefined) return given;
  const own = fingerprintOf(parsed(serverCertificate));
  if (given !== undefined && given !== own) throw new TypeError('The certificate and the fingerprint of the server do not match');
  return own;
}

/** HTTPS with a client certificate or an API token, to a server known by its certificate, by an authority, or to the machine. */
export class TlsTransport implements Transport {
  readonly baseUrl: string;
  readonly socketPath = '';
  readonly serverCertificate: string;
  private readonly agent: Agent;
  private readonly tls: AgentOptions & { host: string; port: number };
  /** A fingerprint. */
  private readonly pinned: string | undefined;
  private readonly secret: string | undefined;
  /** In PKI mode its word counts as much as the pinned certificate. */
  private readonly authority: X509Certificate | undefined;

  constructor(url: string, options: TlsOptions) {
    this.baseUrl = url.replace(/\/$/, '');
    this.serverCertificate = options.serverCertificate ?? '';
    const token = options.token === undefined ? undefined : apiTokenOf(options.token);
    this.secret = token?.secret;
    this.pinned = pinOf(options) ?? token?.fingerprint;
    this.authority = options.authority === undefined ? undefined : new X509Certificate(options.authority);
    const env = options.env ?? process.env;
    const { hostname, port } = new URL(this.baseUrl);
    this.tls = {
      host: withoutBrackets(hostname),
      port: port === '' ? 443 : Number(port),
      cert: options.clientCertificate,
      key: options.clientKey,
      minVersion: (env['INCUS_INSECURE_TLS'] ? 'TLSv1.2' : 'TLSv1.3') satisfies SecureVersion,
      ALPNProtocols: ['http/1.1'],
      ...this.trust(options, env),
    };
    // A resumed session shows no certificate, and a token goes only to a server that has shown one.
    this.agent = new Agent({ ...this.tls, keepAlive: true, ...(token && { maxCachedSessions: 0 }) });
  }

  private trust(options: TlsOptions, env: Readonly<Record<string, string | undefined>>): AgentOptions {
    // Checked by ourselves. The authority must not be given to OpenSSL: it would send it along with our certificate, and
    // the server takes the last certificate it gets for ours. Without `ca`, Node would parse all the CAs that it ships.
    if (this.pinned !== undefined || options.authority !== undefined) return { rejectUnauthorized: false, ca: [] };
    // NODE_TLS_REJECT_UNAUTHORIZED must not give a token away.
    return { ca: systemAuthorities(env), ...(this.secret !== undefined && { rejectUnauthorized: true }) };
  }

  private authorized(request: TransportRequest): TransportRequest {
    return this.secret === undefined ? request : { ...request, headers: { ...request.headers, authorization: `Bearer ${this.secret}` } };
  }

  async request(request: TransportRequest): Promise<IncomingMessage> {
    try {
      return await exchange(this.start(), this.authorized(request), { ...this.tls, agent: this.agent });
    } catch (error) {
      throw this.failure(request, error);
    }
  }

  async upgrade(request: TransportRequest): Promise<Upgraded | IncomingMessage> {
    try {
      return await exchangeUpgrade(this.start(), this.authorized(request), this.tls);
    } catch (error) {
      throw this.failure(request, error);
    }
  }

  private failure(request: TransportRequest, error: unknown): unknown {
    if (request.signal?.aborted) return error;
    const verb = request.method.charAt(0) + request.method.slice(1).toLowerCase();
    const text = tlsFailureText(`${this.baseUrl}${request.path}`, this.tls.host, this.tls.port, error as NodeJS.ErrnoException, verb);
    const isUnverified = /certificate/.test(messageOf(error)) && this.secret !== undefined;
    return new ConnectError(isUnverified ? `${text}. ${TOKEN_WITHHELD}` : text, { cause: error });
  }

  close(): void {
    this.agent.destroy();
  }

  /** Sends nothing before the server has shown a certificate we accept. */
  private start(): Starter {
    return (options) => {
      const call = httpsRequest(options as RequestOptions);
      if (this.pinned === undefined && this.authority === undefined) return call;
      call.on('socket', (socket) => {
        // A connection that is used again has been checked before.
        if (call.reusedSocket) return;
        const tls = socket as TLSSocket;
        tls.once('secureConnect', () => {
          if (!this.accepts(tls)) call.destroy(new Error(UNKNOWN_AUTHORITY));
        });
      });
      return call;
    };
  }

  private accepts(tls: TLSSocket): boolean {
    // A resumed session is one this agent had with the right server; its certificate is not sent again.
    if (tls.isSessionReused()) return true;
    const shown = tls.getPeerX509Certificate();
    if (shown === undefined) return false;
    if (this.pinned === fingerprintOf(shown)) return true;
    return this.authority !== undefined && isIssuedBy(shown, this.authority, new Date());
  }
}

/** Longest chain between a server's certificate and the authority. */
const CHAIN_MAX = 5;

/** True when the certificate is valid now and leads to the authority, by way of the certificates sent with it. */
function isIssuedBy(certificate: X509Certificate, authority: X509Certificate, now: Date): boolean {
  let current: X509Certificate | undefined = certificate;
  for (let depth = 0; current !== undefined && depth < CHAIN_MAX; depth++) {
    if (now < new Date(current.validFrom) || now > new Date(current.validTo)) return false;
    if (current.checkIssued(authority)) return current.verify(authority.publicKey);
    const issuer: X509Certificate | undefined = current.issuerCertificate;
    if (issuer === undefined || !current.verify(issuer.publicKey)) return false;
    current = issuer;
  }
  return false;
}
