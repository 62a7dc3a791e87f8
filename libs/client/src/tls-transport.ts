import type { IncomingMessage } from 'node:http';
import { Agent, request as httpsRequest } from 'node:https';
import type { AgentOptions, RequestOptions } from 'node:https';
import { X509Certificate } from 'node:crypto';
import type { SecureVersion, TLSSocket } from 'node:tls';
import { messageOf } from '@incus/base/fault.js';
import { withoutBrackets } from '@incus/base/host-port.js';
import { ConnectError } from './api-error.js';
import { type CertificateRules, fingerprintOf, judgeCertificate, UNKNOWN_AUTHORITY as UNKNOWN } from './certificate-verdict.js';
import { exchange, exchangeUpgrade } from './http-exchange.js';
import type { Starter } from './http-exchange.js';
import { apiTokenOf } from './token-text.js';
import type { Transport, TransportRequest, Upgraded } from './transport.js';
import { systemAuthorities } from './web/authorities.js';

export interface TlsOptions {
  /** PEM. When given, the server must present exactly this certificate, and it must not have expired. Its names do not matter. */
  readonly serverCertificate?: string | undefined;
  /** The SHA-256 of that certificate, in hex. */
  readonly serverFingerprint?: string | undefined;
  /** An API token. If it pins a certificate, that counts unless one of the two fields above is given. */
  readonly token?: string | undefined;
  readonly clientCertificate?: string | undefined;
  readonly clientKey?: string | undefined;
  /** PEM of a CA. A server may show a certificate that it has issued for the host of the URL, or for the name of `serverCertificate`. */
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
const unverified = (problem: string): string => `tls: failed to verify certificate: x509: ${problem}`;
export const UNKNOWN_AUTHORITY = unverified(UNKNOWN);

const TOKEN_WITHHELD = "The token was not sent. Give the server's current certificate or fingerprint, or use a token that pins it";

export { systemAuthorities };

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

/** As in stock clients, a renewed certificate may have the first DNS name of the stored one instead of the host. */
function storedNameOf(pem: string | undefined): string[] {
  const name = pem === undefined ? undefined : /(?:^|, )DNS:([\w.-]+)(?:,|$)/.exec(parsed(pem).subjectAltName ?? '')?.[1];
  return name === undefined ? [] : [name];
}

/** HTTPS with a client certificate or an API token, to a server known by its certificate, by an authority, or to the machine. */
export class TlsTransport implements Transport {
  readonly baseUrl: string;
  readonly socketPath = '';
  readonly serverCertificate: string;
  private readonly agent: Agent;
  private readonly tls: AgentOptions & { host: string; port: number };
  private readonly secret: string | undefined;
  /** Undefined: the system's CAs decide. */
  private readonly rules: CertificateRules | undefined;

  constructor(url: string, options: TlsOptions) {
    this.baseUrl = url.replace(/\/$/, '');
    this.serverCertificate = options.serverCertificate ?? '';
    const token = options.token === undefined ? undefined : apiTokenOf(options.token);
    this.secret = token?.secret;
    const env = options.env ?? process.env;
    const { hostname, port } = new URL(this.baseUrl);
    const host = withoutBrackets(hostname);
    const pin = pinOf(options) ?? token?.fingerprint;
    const authority = options.authority === undefined ? undefined : new X509Certificate(options.authority);
    const hosts = authority && [host, ...storedNameOf(options.serverCertificate)];
    this.rules = pin === undefined && authority === undefined ? undefined : { purpose: 'server', pin, authority, hosts };
    this.tls = {
      host,
      port: port === '' ? 443 : Number(port),
      cert: options.clientCertificate,
      key: options.clientKey,
      minVersion: (env['INCUS_INSECURE_TLS'] ? 'TLSv1.2' : 'TLSv1.3') satisfies SecureVersion,
      ALPNProtocols: ['http/1.1'],
      ...this.trust(env),
    };
    // A resumed session shows no certificate. It may even be one with a server that we have refused.
    this.agent = new Agent({ ...this.tls, keepAlive: true, ...((token ?? this.rules) && { maxCachedSessions: 0 }) });
  }

  private trust(env: Readonly<Record<string, string | undefined>>): AgentOptions {
    // Checked by ourselves. The authority must not be given to OpenSSL: it would send it along with our certificate, and
    // the server takes the last certificate it gets for ours. Without `ca`, Node would parse all the CAs that it ships.
    if (this.rules !== undefined) return { rejectUnauthorized: false, ca: [] };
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
      const { rules } = this;
      if (rules === undefined) return call;
      call.on('socket', (socket) => {
        // A connection that is used again has been checked before.
        if (call.reusedSocket) return;
        const tls = socket as TLSSocket;
        tls.once('secureConnect', () => {
          const problem = problemOf(tls, rules);
          if (problem !== undefined) call.destroy(new Error(unverified(problem)));
        });
      });
      return call;
    };
  }
}

function problemOf(tls: TLSSocket, rules: CertificateRules): string | undefined {
  const shown = tls.getPeerX509Certificate();
  return shown === undefined ? UNKNOWN : judgeCertificate(shown, rules)(Date.now());
}
