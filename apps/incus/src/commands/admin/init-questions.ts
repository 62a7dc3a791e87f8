import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { createServer, isIP } from 'node:net';
import { hostname } from 'node:os';
import { joinHostPort, parseHostPort } from '@incus/base/host-port.js';
import type { InitClusterPreseed, InitNetworksProjectPost, InitPreseed } from '@incus/api/server/init.js';
import type { Server } from '@incus/api/server/server.js';
import { networkNameError } from '@incus/api/values/names.js';
import type { Check } from '@incus/api/values/value-checks.js';
import { isIpv4Cidr, isIpv6Cidr, optional } from '@incus/api/values/value-checks.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { path } from '@incus/client/incus-client.js';
import { decodeJoinToken } from '@incus/client/join-token.js';
import { askBool, askInt, askText } from '../../input/ask.js';
import { quoted } from '../../output/go-text.js';
import { yamlOf } from '../../output/render.js';
import { print, printErrorLine, printLine } from '../../output/stdio.js';
import { confirmJoin } from '../cluster/join-steps.js';
import { introduceServer, redeemJoinToken } from './cluster-join.js';
import { askFirewalls, hasOtherFirewall } from './init-firewalls.js';
import { askStoragePool } from './init-storage-questions.js';
import { canonicalAddress, HTTPS_PORT, isWildcard, ownAddress } from './network-address.js';
import { ifFound } from '../../cli/if-found.js';

/** Turns a check into what askText wants. */
export const orThrow =
  (check: Check) =>
  (text: string): void => {
    const problem = check(text);
    if (problem !== undefined) throw new Error(problem);
  };

const emptyPreseed = (): InitPreseed => ({
  config: {},
  networks: [],
  storage_pools: [],
  storage_volumes: [],
  profiles: [{ name: 'default', config: {}, description: '', devices: {}, Project: 'default' }],
  projects: [],
  cluster: null,
});

export const emptyCluster = (): InitClusterPreseed => ({
  server_name: '',
  enabled: true,
  member_config: null,
  cluster_address: '',
  cluster_certificate: '',
  server_address: '',
  cluster_token: '',
  cluster_certificate_path: '',
});

/** A witness needs only its address and a token. */
export async function askWitnessPreseed(server: Server): Promise<InitPreseed> {
  const server_address = await askServerAddress(server);
  const cluster = { ...emptyCluster(), server_address, cluster_token: askJoinToken() };
  if (!askBool('All existing data is lost when joining a cluster, continue? (yes/no) [default=no] ', 'no'))
    throw new Error('User aborted configuration');
  return { ...emptyPreseed(), cluster };
}

/** Asks everything there is to ask about a new server. */
export async function askPreseed(client: IncusClient, server: Server): Promise<InitPreseed> {
  const preseed = emptyPreseed();
  await askClustering(preseed, server);
  if (preseed.cluster !== null && preseed.cluster.cluster_address !== '') {
    // The rest comes from the cluster.
    offerYaml({ cluster: preseed.cluster });
    return preseed;
  }
  await askStorage(preseed, client, server);
  await askNetworking(preseed, client);
  if (await hasOtherFirewall(client)) askFirewalls(preseed);
  await askDaemon(preseed, server);
  offerYaml(preseed);
  return preseed;
}

function offerYaml(preseed: Partial<InitPreseed>): void {
  if (askBool('Would you like a YAML "init" preseed to be printed? (yes/no) [default=no]: ', 'no'))
    printLine(yamlOf(preseed, 'InitPreseed'));
}

/** Undefined when we could listen there, otherwise why not. */
function bindProblem(address: string): Promise<string | undefined> {
  return new Promise((resolve) => {
    const listener = createServer();
    listener.once('error', (error) => resolve(`Can't bind address ${quoted(address)}: ${error.message}`));
    listener.listen({ ...parseHostPort(address), exclusive: true }, () => listener.close(() => resolve(undefined)));
  });
}

const isOurs = (server: Server, address: string): boolean =>
  server.config['cluster.https_address'] === address || server.config['core.https_address'] === address;

async function askServerAddress(server: Server): Promise<string> {
  const own = ownAddress();
  for (;;) {
    const question = `What IP address or DNS name should be used to reach this server? [default=${own}]: `;
    const address = canonicalAddress(askText(question, own, () => undefined));
    const invalid = isWildcard(parseHostPort(address).host) ? 'Invalid IP address or DNS name' : undefined;
    const problem = invalid ?? (isOurs(server, address) ? undefined : await bindProblem(address));
    if (problem === undefined) return address;
    printErrorLine(`Invalid input: ${problem}\n`);
  }
}

async function askClustering(preseed: InitPreseed, server: Server): Promise<void> {
  if (!askBool('Would you like to use clustering? (yes/no) [default=no]: ', 'no')) return;
  const cluster = emptyCluster();
  preseed.cluster = cluster;
  const address = await askServerAddress(server);
  preseed.config['core.https_address'] = address;
  if (askBool('Are you joining an existing cluster? (yes/no) [default=no]: ', 'no')) {
    cluster.server_address = address;
    return askJoin(cluster, server);
  }
  const name = hostname() || 'incus';
  const question = `What member name should be used to identify this server in the cluster? [default=${name}]: `;
  cluster.server_name = askText(question, name);
}

function askJoinToken(): string {
  if (process.geteuid?.() !== 0) throw new Error('Joining an existing cluster requires root privileges');
  return askText('Please provide join token: ', '', (text) => {
    const token = decodeJoinToken(text);
    if (typeof token === 'string') throw new Error(`Invalid join token: ${token}`);
  });
}

async function askJoin(cluster: InitClusterPreseed, server: Server): Promise<void> {
  cluster.cluster_token = askJoinToken();
  await redeemJoinToken(cluster);
  confirmJoin(server);
  await introduceServer(cluster);
}

async function askStorage(preseed: InitPreseed, client: IncusClient, server: Server): Promise<void> {
  if (preseed.cluster === null) {
    if (askBool('Do you want to configure a new storage pool? (yes/no) [default=yes]: ', 'yes'))
      await askStoragePool(preseed, client, server, '');
    return;
  }
  if (askBool('Do you want to configure a new local storage pool? (yes/no) [default=yes]: ', 'yes'))
    await askStoragePool(preseed, client, server, 'local');
  if (askBool('Do you want to configure a new remote storage pool? (yes/no) [default=no]: ', 'no'))
    await askStoragePool(preseed, client, server, 'remote');
}

/** The network that is offered: a bridge for a single server, a mesh network for a new cluster. */
type NetworkKind = Readonly<Record<'type' | 'name' | 'noun' | 'title' | 'question', string>>;

const BRIDGE: NetworkKind = {
  ...{ type: '', name: 'incusbr0', noun: 'bridge', title: 'network bridge' },
  question: 'Would you like to create a new local network bridge?',
};
export const MESH: NetworkKind = {
  ...{ type: 'mesh', name: 'incusnet0', noun: 'network', title: 'network' },
  question: 'Would you like to create a mesh network, which connects the instances of all members?',
};

/** The network is created before the cluster, so the daemon would miss VXLAN only after this command has ended. */
export async function canOfferMesh(client: IncusClient): Promise<boolean> {
  if (!(await client.hasExtension('x_mesh_networks'))) return false;
  const probe = ['--net', 'ip', 'link', 'add', 'probe', 'type', 'vxlan', 'id', '1', 'dstport', '4789'];
  // Without root the probe fails for a different reason, and most kernels have VXLAN.
  if (!/Unknown device type|not supported/.test(spawnSync('unshare', probe, { encoding: 'utf8' }).stderr ?? '')) return true;
  printLine('A mesh network is not offered, because the kernel lacks the module "vxlan". You can create one later.');
  return false;
}

async function askNetworking(preseed: InitPreseed, client: IncusClient): Promise<void> {
  const { devices } = preseed.profiles[0]!;
  const kind = preseed.cluster === null ? BRIDGE : (await canOfferMesh(client)) ? MESH : undefined;
  if (kind === undefined || !askBool(`${kind.question} (yes/no) [default=yes]: `, 'yes')) {
    if (!askBool('Would you like to use an existing bridge or host interface? (yes/no) [default=no]: ', 'no')) return;
    devices['eth0'] = askInterface();
    return;
  }
  for (;;) {
    const name = askText(`What should the new ${kind.noun} be called? [default=${kind.name}]: `, kind.name, orThrow(networkNameError));
    const taken = (await ifFound(client.get(path`/1.0/networks/${name}`))) !== undefined;
    if (taken) {
      printLine(`The requested ${kind.title} "${name}" already exists. Please choose another name.`);
      continue;
    }
    devices['eth0'] = { type: 'nic', name: 'eth0', network: name };
    preseed.networks.push(askSubnets(name, kind));
    return;
  }
}

function askInterface(): Record<string, string> {
  for (;;) {
    const parent = askText('Name of the existing bridge or host interface: ');
    if (!existsSync(`/sys/class/net/${parent}`)) {
      printLine("The requested interface doesn't exist. Please choose another one.");
      continue;
    }
    const nictype = existsSync(`/sys/class/net/${parent}/bridge`) ? 'bridged' : 'macvlan';
    return { type: 'nic', nictype, name: 'eth0', parent };
  }
}

function askSubnets(name: string, { type, noun }: NetworkKind): InitNetworksProjectPost {
  const config: Record<string, string> = {};
  for (const [family, check] of [
    ['4', isIpv4Cidr],
    ['6', isIpv6Cidr],
  ] as const) {
    const given = (text: string): boolean => text !== 'auto' && text !== 'none';
    const question = `What IPv${family} address should be used? (CIDR subnet notation, “auto” or “none”) [default=auto]: `;
    const address = askText(question, 'auto', (text) => {
      if (given(text)) orThrow(optional(check))(text);
    });
    config[`ipv${family}.address`] = address;
    if (!given(address)) continue;
    config[`ipv${family}.nat`] = String(askBool(`Would you like to NAT IPv${family} traffic on your ${noun}? [default=yes]: `, 'yes'));
  }
  return { name, type, description: '', config, Project: 'default' };
}

/** True in an unprivileged container: then our own ids are few. */
function inUserNamespace(): boolean {
  try {
    const [inside, outside, count] = readFileSync('/proc/self/uid_map', 'utf8').trim().split('\n')[0]!.trim().split(/\s+/);
    return !(inside === '0' && outside === '0' && count === '4294967295');
  } catch {
    return false; // a kernel without user namespaces
  }
}

async function askDaemon(preseed: InitPreseed, server: Server): Promise<void> {
  if (inUserNamespace()) {
    print(`
This server seems to run in an unprivileged container. By default, such a
container has too few UIDs and GIDs for unprivileged containers inside it.

Nested containers can use the ID map of this container instead. This is less
secure: a process that escapes from a nested container could attack this one.

`);
    const question = "Would you like to have your containers share their parent's allocation? (yes/no) [default=yes]: ";
    if (askBool(question, 'yes')) preseed.profiles[0]!.config['security.privileged'] = 'true';
  }
  if (preseed.cluster === null) await askListener(preseed, server);
  if (!askBool('Would you like stale cached images to be updated automatically? (yes/no) [default=yes]: ', 'yes'))
    preseed.config['images.auto_update_interval'] = '0';
}

async function askListener(preseed: InitPreseed, server: Server): Promise<void> {
  if (!askBool('Would you like the server to be available over the network? (yes/no) [default=no]: ', 'no')) return;
  const answer = askText('Address to bind to (not including port) [default=all]: ', 'all', (text) => {
    if (text !== 'all' && isIP(text) === 0) throw new Error(`${quoted(text)} is not an IP address`);
  });
  const host = answer === 'all' ? '::' : answer;
  for (;;) {
    const port = askInt(`Port to bind to [default=${HTTPS_PORT}]: `, 1, 65535, String(HTTPS_PORT));
    const address = joinHostPort(host, port);
    const problem = isOurs(server, address) ? undefined : await bindProblem(address);
    if (problem === undefined) {
      preseed.config['core.https_address'] = address;
      return;
    }
    printErrorLine(`Invalid input: ${problem}\n`);
  }
}
