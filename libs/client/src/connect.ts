import { messageOf } from '@incus/base/fault.js';
import { ConnectError, IncusError } from './api-error.js';
import { environmentAccess, environmentUrls } from './environment-server.js';
import { type ClientOptions, IncusClient } from './incus-client.js';
import { Incus } from './incus.js';
import { bareToken } from './token-text.js';
import { defaultUnixAddress, UnixTransport, whyNoSocket } from './unix-transport.js';

/** Who we are to servers. Make one with createIdentity(), keep it, and guard the key. */
export interface Identity {
  /** PEM. */
  readonly certificate: string;
  /** PEM. */
  readonly key: string;
}

export interface SocketAddress {
  /** Path of the unix socket. Found as stock clients do when absent: INCUS_SOCKET, INCUS_DIR, /run/incus, /var/lib/incus. */
  readonly socket?: string | undefined;
}

export interface TlsAddress {
  /** For example `https://10.0.0.1:8443`. */
  readonly url: string;
  /** Without it and without `token`: a stranger, who sees public images and little else. */
  readonly identity?: Identity | undefined;
  /** An API token of `incus auth token create`. One that was made with `--pin` also identifies the server. */
  readonly token?: string | undefined;
  /** PEM. The server must show exactly this one; when absent, one that the machine's authorities vouch for. */
  readonly serverCertificate?: string | undefined;
  /** The SHA-256 of that certificate in hex, instead of the certificate. */
  readonly serverFingerprint?: string | undefined;
}

export type ConnectOptions = (SocketAddress | TlsAddress) & Pick<ClientOptions, 'project' | 'target' | 'userAgent' | 'onWarning'>;

const PROBE_MS = 5000;

/**
 * A server: by default that of `INCUS_URL` and `INCUS_TOKEN`, or else the one of this machine.
 * Nothing is sent before the first call, unless `INCUS_URL` has several addresses.
 */
export async function connect(options: ConnectOptions = {}): Promise<Incus> {
  if ('url' in options) {
    // node:tls takes its time to load; a socket does without.
    const { TlsTransport } = await import('./tls-transport.js');
    const { identity, token, serverCertificate, serverFingerprint } = options;
    if (identity !== undefined && token !== undefined) throw new TypeError('Give either an identity or a token, not both');
    const tls = { token, serverCertificate, serverFingerprint, clientCertificate: identity?.certificate, clientKey: identity?.key };
    return new Incus(new IncusClient(new TlsTransport(options.url, tls), options));
  }
  if ('token' in options && options.token !== undefined) throw new TypeError('A token needs the "url" of its server');
  const urls = options.socket === undefined ? environmentUrls(process.env) : undefined;
  if (urls !== undefined) return connectByEnvironment(urls, options);
  const reason = whyNoSocket(options.socket ?? '');
  if (reason !== undefined) throw new ConnectError(`${reason}. Use the URL of a server instead`);
  const found = options.socket === undefined ? defaultUnixAddress() : { path: options.socket, project: undefined };
  return new Incus(new IncusClient(new UnixTransport(found.path), { ...options, project: options.project ?? found.project }));
}

async function connectByEnvironment(urls: readonly string[], options: ConnectOptions): Promise<Incus> {
  const access = environmentAccess(process.env);
  const project = options.project ?? (process.env['INCUS_PROJECT'] || undefined);
  const failures: string[] = [];
  for (const url of urls) {
    const incus = await connect({ ...options, ...access, url, project });
    if (urls.length === 1) return incus;
    const signal = AbortSignal.timeout(PROBE_MS);
    try {
      await incus.client.get('/1.0', { signal });
      return incus;
    } catch (error) {
      incus.close();
      if (error instanceof IncusError && !['unreachable', 'unavailable'].includes(error.code)) throw error;
      failures.push(signal.aborted ? `${url} did not answer within ${PROBE_MS / 1000} seconds` : messageOf(error));
    }
  }
  throw new ConnectError(failures.join('\n'));
}

/** A new certificate and key, good for ten years, which no server knows yet. */
export async function createIdentity(name: string): Promise<Identity> {
  const { selfSignedCertificate } = await import('./self-signed.js');
  return selfSignedCertificate({ commonName: name, usage: 'client' });
}

/** Where a token led to: all that connect() needs from now on. */
export interface Trusted {
  readonly incus: Incus;
  readonly address: TlsAddress;
}

/**
 * Makes a server trust us by a token of `incus config trust add`, which is good once, and connects to it. The server is
 * known by the fingerprint in the token. Keep `address` for later.
 */
export async function connectWithToken(token: string, identity: Identity): Promise<Trusted> {
  const [{ decodeTrustToken }, { fetchServerCertificate }] = await Promise.all([
    import('./trust-token.js'),
    import('./server-certificate.js'),
  ]);
  const told = decodeTrustToken(token);
  if (told === undefined) throw new TypeError('This is not a trust token');
  const failures: unknown[] = [];
  for (const place of told.addresses) {
    const url = `https://${place}`;
    try {
      const shown = await fetchServerCertificate(url);
      if (shown.fingerprint !== told.fingerprint) throw new ConnectError(`${url} is not the server that issued the token`);
      const address = { url, identity, serverCertificate: shown.pem };
      const incus = await connect(address);
      await incus.client.post('/1.0/certificates', { trust_token: bareToken(token), type: 'client' });
      return { incus, address };
    } catch (error) {
      // Only where nobody answers another address may help; a refused token stays refused.
      if (error instanceof IncusError && error.code !== 'unreachable') throw error;
      failures.push(error);
    }
  }
  throw new ConnectError(`None of the token's addresses can be reached: ${told.addresses.join(', ')}`, { cause: failures });
}
