import { existsSync, readFileSync } from 'node:fs';
import { IncusClient } from '@incus/client/incus-client.js';
import { UnixTransport } from '@incus/client/unix-transport.js';
import { CodedError } from '../coded-error.js';
import { USER_AGENT } from '../version.js';
import type { Transport } from '@incus/client/transport.js';
import { readApiToken } from './api-tokens.js';
import type { ClientConfig, Remote } from './client-config.js';
import { CLIENT_OPTIONS } from './client-options.js';
import { LoggingTransport } from './logging-transport.js';
import { addressesToTry, firstAnswering } from './remote-addresses.js';
import { RememberingTransport } from './remembered-reads.js';
import { SlowAnswers } from './slow-answers.js';
import { socketAddress } from './socket-address.js';
import { SeenObjects } from '@incus/client/seen-objects.js';

/** A certificate or key as PEM, however it was saved. Undefined if there is no such file. */
async function readPem(path: string): Promise<string | undefined> {
  return existsSync(path) ? (await import('@incus/client/pem-file.js')).pemTextOf(readFileSync(path), path) : undefined;
}

/** Reports slow replies, and with `--debug` every request. */
const observed = (config: ClientConfig, transport: Transport): Transport =>
  new SlowAnswers(config.debug ? new LoggingTransport(transport) : transport);

/** With `--stale`, old answers are accepted. */
const accepting = ({ remembered }: ClientConfig, transport: Transport): Transport =>
  remembered.areAccepted ? new RememberingTransport(transport, remembered) : transport;

function unixClient(config: ClientConfig, remote: Remote, project: string | undefined): IncusClient {
  const path = remote.addr.replace(/^unix:/, '').replace(/^\/\//, '');
  const address = socketAddress(path);
  return new IncusClient(accepting(config, observed(config, new UnixTransport(address.path))), {
    ...CLIENT_OPTIONS,
    seen: new SeenObjects(),
    project: project ?? address.project,
  });
}

async function tlsClient(config: ClientConfig, name: string, remote: Remote, project: string | undefined): Promise<IncusClient> {
  const [{ TlsTransport }, { checkKeyPair }] = await Promise.all([
    import('@incus/client/tls-transport.js'),
    import('@incus/client/pem-file.js'),
  ]);
  const base = config.clientCertificateBase(name);
  const withCertificate = remote.protocol === 'incus' && remote.authType !== 'oidc';
  const clientCertificate = withCertificate ? await readPem(`${base}.crt`) : undefined;
  const clientKey = withCertificate ? await readPem(`${base}.key`) : undefined;
  if (clientCertificate !== undefined && clientKey !== undefined)
    checkKeyPair({ pem: clientCertificate, name: `${base}.crt` }, { pem: clientKey, name: `${base}.key` }, Date.now());
  const transport = new TlsTransport(remote.addr, {
    serverCertificate: await readPem(config.serverCertificatePath(name)),
    clientCertificate,
    clientKey,
    authority: withCertificate ? await readPem(`${base}.ca`) : undefined,
  });
  let shown: Transport = transport;
  if (remote.authType === 'oidc') shown = await withLogin(config, name, transport);
  else if (remote.keepAlive > 0 && !remote.public && clientCertificate !== undefined)
    shown = await (await import('./keepalive.js')).keptAlive(config, name, remote, transport);
  return new IncusClient(accepting(config, observed(config, shown)), { ...CLIENT_OPTIONS, seen: new SeenObjects(), project });
}

async function tokenClient(config: ClientConfig, name: string, remote: Remote, project: string | undefined): Promise<IncusClient> {
  const { TlsTransport } = await import('@incus/client/tls-transport.js');
  const access = config.environmentAccess(name) ?? {
    token: readApiToken(config, name),
    serverCertificate: await readPem(config.serverCertificatePath(name)),
  };
  const transport = accepting(config, observed(config, new TlsTransport(remote.addr, access)));
  return new IncusClient(transport, { ...CLIENT_OPTIONS, seen: new SeenObjects(), project });
}

async function withLogin(config: ClientConfig, name: string, transport: Transport): Promise<Transport> {
  const [{ OidcTransport }, { OidcTokenFile }] = await Promise.all([import('./oidc-transport.js'), import('./oidc-tokens.js')]);
  return new OidcTransport(transport, new OidcTokenFile(config.path('oidctokens', `${name}.json`)));
}

/** An image server of the simplestreams protocol, to be asked like any other. */
async function streamsClient(config: ClientConfig, name: string, remote: Remote, cacheDir: string | undefined): Promise<IncusClient> {
  const [{ SimplestreamsTransport }, { SimplestreamsClient }, { WebClient }, { DocumentFiles }] = await Promise.all([
    import('@incus/client/simplestreams/simplestreams-transport.js'),
    import('@incus/client/simplestreams/simplestreams-client.js'),
    import('@incus/client/web/web-client.js'),
    import('./document-cache.js'),
  ]);
  const certificate = (await readPem(config.serverCertificatePath(name))) ?? '';
  const web = new WebClient({ certificate, userAgent: USER_AGENT });
  const client = new SimplestreamsClient(web, remote.addr, cacheDir === undefined ? undefined : new DocumentFiles(cacheDir));
  return new IncusClient(observed(config, new SimplestreamsTransport(client, certificate)), CLIENT_OPTIONS);
}

async function registryClient(config: ClientConfig, name: string, remote: Remote): Promise<IncusClient> {
  const { RegistryTransport } = await import('./registry-transport.js');
  return new IncusClient(new RegistryTransport(remote, (await readPem(config.serverCertificatePath(name))) ?? ''), CLIENT_OPTIONS);
}

function projectOf(config: ClientConfig, remote: Remote): string | undefined {
  if (config.projectOverride !== '') return config.projectOverride;
  return remote.project !== '' && remote.project !== 'default' ? remote.project : undefined;
}

function incusClient(config: ClientConfig, name: string, remote: Remote, project: string | undefined): Promise<IncusClient> {
  return firstAnswering(config, name, remote, async (single) => {
    if (single.authType === 'token') return tokenClient(config, name, single, project);
    return single.addr.startsWith('unix:') ? unixClient(config, single, project) : tlsClient(config, name, single, project);
  });
}

/** A client of a remote that runs instances. Connects when first used. */
export async function instanceServer(config: ClientConfig, name: string): Promise<IncusClient> {
  const remote = config.remotes.get(name);
  if (remote === undefined) throw new CodedError({ code: 'unknown-remote', word: name }, `The remote "${name}" doesn't exist`);
  if (!isInstanceServer(remote)) throw new CodedError('image-remote', "The remote isn't a private server");
  const project = projectOf(config, remote);
  if (remote.addr.startsWith('unix:')) return incusClient(config, name, remote, project);
  const base = config.clientCertificateBase(name);
  if (!['oidc', 'token'].includes(remote.authType) && (!existsSync(`${base}.crt`) || !existsSync(`${base}.key`)))
    throw new Error('Missing TLS client certificate and key');
  return incusClient(config, name, remote, project);
}

/** A client of a remote that has images, by whatever protocol. @param cacheDir Where lists of images are kept between runs */
export async function imageServer(config: ClientConfig, name: string, cacheDir?: () => string | undefined): Promise<IncusClient> {
  const remote = config.remotes.get(name);
  if (remote === undefined) throw new CodedError({ code: 'unknown-remote', word: name }, `The remote "${name}" doesn't exist`);
  if (remote.protocol === 'oci') return registryClient(config, name, { ...remote, addr: addressesToTry(remote)[0]! });
  if (remote.protocol === 'simplestreams')
    return firstAnswering(config, name, remote, (single) => streamsClient(config, name, single, cacheDir?.()));
  const project = remote.public ? undefined : projectOf(config, remote);
  return incusClient(config, name, remote, project);
}

/** False for a remote that has only images. */
export const isInstanceServer = (remote: Remote | undefined): boolean => remote?.protocol === 'incus' && !remote.public;
