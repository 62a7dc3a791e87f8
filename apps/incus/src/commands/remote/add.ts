import { mkdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { TOKEN_PREFIX } from '@incus/api/access/api-token-text.js';
import { messageOf } from '@incus/base/fault.js';
import { joinHostPort, splitHostPort } from '@incus/base/host-port.js';
import { ConnectError } from '@incus/client/api-error.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { path } from '@incus/client/incus-client.js';
import { fetchServerCertificate } from '@incus/client/server-certificate.js';
import type { ServerCertificate } from '@incus/client/server-certificate.js';
import { apiTokenOf, bareToken } from '@incus/client/token-text.js';
import type { TrustToken } from '@incus/client/trust-token.js';
import { decodeTrustToken } from '@incus/client/trust-token.js';
import { CodedError } from '../../coded-error.js';
import type { Cli } from '../../cli/cli.js';
import { command } from '../../cli/command.js';
import type { FlagValues } from '../../cli/flags.js';
import { boolFlag, intFlag, textFlag } from '../../cli/flags.js';
import { apiTokenFile, storeApiToken } from '../../config/api-tokens.js';
import { createClientCertificate } from '../../config/client-certificate.js';
import type { Remote } from '../../config/client-config.js';
import { newRemote } from '../../config/client-config.js';
import { imageServer, instanceServer } from '../../config/connect.js';
import { addressList, NoAddressAnswers } from '../../config/remote-addresses.js';
import { askChoice, askText, readLine } from '../../input/ask.js';
import { quoted } from '../../output/go-text.js';
import { print, printErrorLine, printLine } from '../../output/stdio.js';
import { CERTIFICATE_FLAGS, keyPairOf, withKeyPair } from './own-certificate.js';

const DEFAULT_PORT = '8443';
const FLAGS = {
  'accept-certificate': boolFlag('Accept certificate'),
  token: textFlag('Remote trust token, or API token'),
  protocol: textFlag('Server protocol (incus, oci or simplestreams)'),
  'credentials-helper': textFlag('Binary helper for retrieving credentials'),
  'auth-type': textFlag('Server authentication type (tls, oidc or token)'),
  public: boolFlag('Public image server'),
  project: textFlag('Project to use for the remote'),
  keepalive: intFlag('Seconds to keep the connection open for later commands', { kind: 'uint32' }),
  ...CERTIFICATE_FLAGS,
};
type Flags = FlagValues<typeof FLAGS>;

export const add = command({
  name: 'add',
  usage: '[<remote>] <IP|FQDN|URL|token>...',
  short: 'Add new remote servers',
  long: `Add new remote servers

The client connects by HTTPS. For the "oci" and "simplestreams" protocols, the URL may contain credentials:
  incus remote add some-name https://LOGIN:PASSWORD@example.com/some/path --protocol=simplestreams

With several addresses, such as those of the members of a cluster, the client uses the first that answers.`,
  arity: [1, -1],
  flags: FLAGS,
  async run({ cli, args, flags }) {
    const name = args[0]!;
    if (name.includes(':')) throw new Error('Remote names may not contain colons');
    const existing = cli.config.remotes.get(name);
    if (existing !== undefined) throw new CodedError('remote-exists', `Remote ${name} exists as <${existing.addr}>`);
    if (args.some((word) => /^incus_[\w-]{43}/.test(word)))
      throw new Error('An API token has no address. Use: incus remote add NAME URL --token TOKEN');
    const pair = await keyPairOf(flags);
    if (hasApiToken(flags) && (pair !== undefined || flags.keepalive > 0))
      throw new Error('An API token cannot be used with a client certificate or --keepalive');
    if (pair !== undefined && !['', 'incus'].includes(flags.protocol))
      throw new Error('TLS client certificates can only be used with the incus protocol');
    const work = (): Promise<void> => addRemote(cli, name, args.length === 1 ? args : args.slice(1), flags);
    await (pair === undefined ? work() : withKeyPair(cli.config, name, pair, work));
    if (flags.keepalive > 0) keep(cli, name, { ...cli.config.remotes.get(name)!, keepAlive: flags.keepalive });
  },
});

async function addRemote(cli: Cli, name: string, addresses: readonly string[], flags: Flags): Promise<void> {
  const token = decodeTrustToken(addresses[0]!);
  if (token !== undefined && hasApiToken(flags)) throw new Error('Give either a trust token or an API token, not both');
  if (hasApiToken(flags)) return addByApiToken(cli, name, remoteUrls('incus', addresses), flags);
  if (token !== undefined && addresses.length > 1) throw new Error('A token brings its own addresses. Change them with "remote set-urls"');
  if (token !== undefined) return addByToken(cli, name, bareToken(addresses[0]!), token, flags);
  if (flags.protocol === 'simplestreams' || flags.protocol === 'oci') {
    const { protocol, 'credentials-helper': credentialsHelper } = flags;
    return keep(cli, name, newRemote({ addr: remoteUrls(protocol, addresses), public: true, protocol, credentialsHelper }));
  }
  if (flags.protocol !== '' && flags.protocol !== 'incus') throw new Error(`Invalid protocol: ${flags.protocol}`);
  const addr = remoteUrls('incus', addresses);
  return addr.startsWith('unix:') ? addSocket(cli, name, addr, flags) : addServer(cli, name, addr, flags);
}

/** The `addr` of a remote with these addresses. */
export function remoteUrls(protocol: string, addresses: readonly string[]): string {
  if (addresses.includes('')) throw new Error('Addresses cannot be empty');
  if (protocol !== 'incus') {
    if (addresses.some((address) => !address.startsWith('https://')))
      throw new Error('Only https URLs are supported for oci and simplestreams');
    return addresses.join(',');
  }
  const urls = addresses.map(remoteUrl);
  if (new Set(urls.map((url) => url.startsWith('unix:'))).size > 1) throw new Error('Cannot mix HTTPS and Unix URLs');
  return urls.join(',');
}

function keep(cli: Cli, name: string, remote: Remote): void {
  cli.config.remotes.set(name, remote);
  cli.config.save();
}

function isSocket(file: string): boolean {
  try {
    return statSync(file).isSocket();
  } catch {
    return false; // then it is a host name
  }
}

/** Completes what people type: a host, a host and port, a URL, a socket's path. */
export function remoteUrl(address: string): string {
  const scheme = /^([A-Za-z][A-Za-z0-9+.-]*):\/\//.exec(address)?.[1];
  if (scheme !== undefined && scheme !== 'unix' && scheme !== 'https')
    throw new CodedError('url-scheme', `Invalid URL scheme "${scheme}" in "${address}"`);
  if (scheme === 'unix' || address.startsWith('unix:')) return `unix://${address.replace(/^unix:/, '').replace(/^\/\//, '')}`;
  if (address.startsWith('/') || (scheme === undefined && isSocket(address))) return `unix://${address}`;
  const host = scheme === undefined ? address : address.slice(scheme.length + 3).replace(/[/?#].*$/, '');
  const { host: name, port } = splitHostPort(host);
  return `https://${joinHostPort(name, port || DEFAULT_PORT)}`;
}

/** Makes the client's own certificate on its first use. */
export function requireClientCertificate(cli: Cli, remote?: string): void {
  const hasOwn = remote !== undefined && cli.config.clientCertificateBase(remote) !== cli.config.path('client');
  if (hasOwn || cli.config.hasClientCertificate) return;
  printErrorLine('Generating a client certificate. This may take a minute...');
  createClientCertificate(cli.config);
}

async function addSocket(cli: Cli, name: string, addr: string, flags: Flags): Promise<void> {
  const remote = newRemote({ addr, protocol: 'incus', authType: flags['auth-type'] });
  cli.config.remotes.set(name, remote);
  const client = await instanceServer(cli.config, name);
  await client.server();
  keep(cli, name, { ...remote, authType: 'tls', project: await projectFor(client, flags.project) });
}

/** Which project the remote stands for: the one asked for, or the only one we may see. */
async function projectFor(client: IncusClient, wanted: string): Promise<string> {
  if (wanted !== '') {
    await client.get(path`/1.0/projects/${wanted}`);
    return wanted;
  }
  const { value: urls } = await client.get<string[]>('/1.0/projects');
  const names = urls.map((url) => decodeURIComponent(url.split('?')[0]!.split('/').pop()!));
  if (names.length <= 1) return names[0] ?? '';
  if (names.includes('default')) return '';
  printLine('Available projects:');
  for (const name of names) printLine(` - ${name}`);
  return askChoice('Name of the project to use for this remote: ', names);
}

function storeServerCertificate(cli: Cli, name: string, certificate: ServerCertificate): void {
  mkdirSync(cli.config.path('servercerts'), { recursive: true, mode: 0o750 });
  writeFileSync(cli.config.serverCertificatePath(name), certificate.pem);
}

async function addByToken(cli: Cli, name: string, text: string, token: TrustToken, flags: Flags): Promise<void> {
  requireClientCertificate(cli, name);
  for (const address of token.addresses) {
    try {
      return await redeem(cli, name, `https://${address}`, text, token, flags);
    } catch (error) {
      if (!(error instanceof Unreachable)) throw error;
    }
  }
  printLine('All server addresses are unavailable');
  print('Please provide an alternate server address (empty to abort): ');
  const line = readLine();
  if (line === undefined) throw new Error('EOF');
  if (line === '') throw new Error('Failed to add remote');
  await redeem(cli, name, remoteUrl(line), text, token, flags);
}

/** Nothing answers there; the token may know another address. */
class Unreachable extends Error {}

async function redeem(cli: Cli, name: string, addr: string, text: string, token: TrustToken, flags: Flags): Promise<void> {
  const remote = newRemote({ addr, protocol: flags.protocol || 'incus', authType: flags['auth-type'] });
  cli.config.remotes.set(name, remote);
  let certificate: ServerCertificate;
  try {
    certificate = await fetchServerCertificate(addr);
  } catch (error) {
    throw new Unreachable(`Unavailable remote server: ${messageOf(error)}`, { cause: error });
  }
  if (certificate.fingerprint !== token.fingerprint)
    throw new Error(`Certificate fingerprint mismatch between certificate token and server ${quoted(addr)}`);
  storeServerCertificate(cli, name, certificate);
  const client = await instanceServer(cli.config, name);
  try {
    await client.server();
  } catch (error) {
    throw new Unreachable(`Unavailable remote server: ${messageOf(error)}`, { cause: error });
  }
  await prefixed('Failed to create certificate', client.post('/1.0/certificates', { trust_token: text }));
  const project = await prefixed('Failed to find project', projectFor(client, flags.project));
  keep(cli, name, { ...remote, project });
}

async function prefixed<T>(words: string, work: Promise<T>): Promise<T> {
  try {
    return await work;
  } catch (error) {
    throw new Error(`${words}: ${messageOf(error)}`, { cause: error });
  }
}

async function addServer(cli: Cli, name: string, addr: string, flags: Flags): Promise<void> {
  const authType = flags['auth-type'];
  if (!flags.public && (authType === 'tls' || authType === '')) requireClientCertificate(cli, name);
  const remote = newRemote({ addr, protocol: 'incus', authType });
  cli.config.remotes.set(name, remote);
  const connect = (): Promise<IncusClient> => (flags.public ? imageServer(cli.config, name) : instanceServer(cli.config, name));
  if (!(await isKnownToSystem(connect))) {
    const certificate = await firstCertificate(addressList(remote));
    if (!flags['accept-certificate']) confirmCertificate(certificate.fingerprint);
    storeServerCertificate(cli, name, certificate);
  }
  let client = await connect();
  const server = await client.server();
  if (flags.public || server.public) return keep(cli, name, newRemote({ addr, public: true, protocol: '' }));
  remote.authType = authType || (server.auth_methods.includes('oidc') ? 'oidc' : 'tls');
  if (!server.auth_methods.includes(remote.authType)) throw new Error(`Authentication type '${remote.authType}' not supported by server`);
  if (server.auth !== 'trusted') {
    // Where people log in, the next request leads to that.
    if (remote.authType === 'tls') await redeemToken(name, client, flags);
    client = await connect();
    if ((await client.server()).auth !== 'trusted') throw new CodedError('untrusted', "Server doesn't trust us after authentication");
    if (remote.authType === 'tls') printLine(`Client certificate now trusted by server: ${name}`);
  }
  keep(cli, name, { ...remote, project: await projectFor(client, flags.project) });
}

const hasApiToken = (flags: Flags): boolean => flags['auth-type'] === 'token' || bareToken(flags.token).startsWith(TOKEN_PREFIX);

async function addByApiToken(cli: Cli, name: string, addr: string, flags: Flags): Promise<void> {
  if (addr.startsWith('unix:') || flags.public || !['', 'incus'].includes(flags.protocol))
    throw new Error('An API token needs the HTTPS address of an Incus server, without --public');
  if (!['', 'token'].includes(flags['auth-type'])) throw new Error(`An API token cannot be used with --auth-type ${flags['auth-type']}`);
  const { config } = cli;
  const { secret, fingerprint } = apiTokenOf(flags.token || askText(`API token for ${name}: `));
  const remote = newRemote({ addr, protocol: 'incus', authType: 'token' });
  const removeFiles = (): void => {
    for (const file of [config.serverCertificatePath(name), config.path(...apiTokenFile(name))]) rmSync(file, { force: true });
  };
  // A certificate that an earlier attempt has left must not vouch for the server.
  removeFiles();
  try {
    config.remotes.set(name, { ...remote, authType: '', public: true });
    if (fingerprint !== undefined || !(await isKnownToSystem(() => imageServer(config, name)))) {
      const certificate = await firstCertificate(addressList(remote));
      if (fingerprint !== undefined && fingerprint !== certificate.fingerprint)
        throw new Error(`Certificate fingerprint mismatch between API token and server ${quoted(addr)}. The token was not sent`);
      if (fingerprint === undefined && !flags['accept-certificate']) confirmCertificate(certificate.fingerprint);
      storeServerCertificate(cli, name, certificate);
    }
    config.remotes.set(name, remote);
    storeApiToken(config, name, secret);
    const client = await instanceServer(config, name);
    if ((await client.server()).auth !== 'trusted') throw new Error('The server does not accept API tokens');
    keep(cli, name, { ...remote, project: await projectFor(client, flags.project) });
  } catch (error) {
    removeFiles();
    throw error;
  }
}

/** True when the machine's own authorities vouch for the server. */
async function isKnownToSystem(connect: () => Promise<IncusClient>): Promise<boolean> {
  try {
    await (await connect()).server();
    return true;
  } catch (error) {
    if (!(error instanceof ConnectError || error instanceof NoAddressAnswers)) throw error;
    return false; // an unknown certificate is what we are here for; an unreachable server fails again, below
  }
}

async function firstCertificate(urls: readonly string[]): Promise<ServerCertificate> {
  const failures: string[] = [];
  for (const url of urls) {
    try {
      return await fetchServerCertificate(url);
    } catch (error) {
      failures.push(messageOf(error));
    }
  }
  throw new Error(failures.join('\n'));
}

function confirmCertificate(fingerprint: string): void {
  printLine(`Certificate fingerprint: ${fingerprint}`);
  print('ok (y/n/[fingerprint])? ');
  const line = readLine();
  if (line === undefined) throw new Error('EOF');
  if (line === fingerprint) return;
  const answer = line.charAt(0).toLowerCase();
  if (answer === '' || answer === 'n') throw new Error('Server certificate NACKed by user');
  if (answer !== 'y') throw new Error("Please type 'y', 'n' or the fingerprint:");
}

async function redeemToken(name: string, client: IncusClient, flags: Flags): Promise<void> {
  const token = flags.token || askText(`Trust token for ${name}: `);
  await client.post('/1.0/certificates', { trust_token: bareToken(token), type: 'client' });
}
