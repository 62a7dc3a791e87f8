/**
 * One WireGuard interface, of the kernel or of wireguard-go. That program outlives the daemon and needs no pid file: it ends with its
 * interface, and its interface with it.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { Fault, faultFrom, messageOf } from '@incus/base/fault.js';
import { launchDetached } from '../../host/helpers/launch.js';
import { Helper } from '../../host/helpers/supervisor.js';
import { processUsing } from '../../host/kernel/detached.js';
import { ipBatch, ipDelete, ipShow } from '../../host/network/ip.js';
import { setSysctl } from '../../host/network/sysctl.js';
import { run, runOk } from '../../host/programs/process.js';
import type { IpLink } from '../links/interface-state.js';
import { existsSync } from '../../host/lanes/blocking.js';
import { rm, writeFile } from '../../host/lanes/files.js';
import type { WireguardPlan } from './wireguard-plan.js';

/** The kernel limits a tunnel's MTU by this one. A packet that is too large for the underlay is fragmented after its encryption. */
const LINK_MTU = 65_200;
/** Also makes a new interface greet its peers at once, which still have sessions with the former one. */
const KEEPALIVE_S = 25;
const STOP_MS = 1_000;
const POLL_MS = 10;
/**
 * Runs a command with the key on a pipe, because Ubuntu's AppArmor profile lets `wg` open files only below /etc/wireguard. Our own
 * standard input would be a socket, which `wg` cannot open.
 */
const WITH_KEY = 'key=$(cat "$1") && shift && echo "$key" | "$@"';

interface Settings {
  readonly publicKey: string;
  readonly port: number;
  /** The allowed addresses, by public key. */
  readonly peers: ReadonlyMap<string, string>;
}

const isPresent = (name: string): boolean => existsSync(`/sys/class/net/${name}`);
const socketOf = (name: string): string => `/var/run/wireguard/${name}.sock`;

/** By the name of the interface. */
const programs = new Map<string, Helper>();

/** Its interface ends with it, and the repair of the host then creates both again. */
function programOf(name: string, log: string): Helper {
  const failure = (how: string, output: string): Fault =>
    new Fault('internal', `wireguard-go did not start: ${how} (${JSON.stringify(output.split('\n').at(-1))})`);
  const program =
    programs.get(name) ??
    new Helper({
      kind: 'wireguard',
      find: () => processUsing('wireguard-go', 'fd/1', log),
      start: () => launchDetached(['wireguard-go', '--foreground', name], { log, isReady: () => existsSync(socketOf(name)), failure }),
      reconcile: () => Promise.resolve(),
    });
  programs.set(name, program);
  return program;
}

/** @param files.log Gets the output of wireguard-go. It is created first, so it shows that an interface may exist. */
export async function convergeWireguard(plan: WireguardPlan, files: { readonly key: string; readonly log: string }): Promise<void> {
  const { name, port, own, peers } = plan;
  const present = await settingsOf(name);
  if (present === undefined) await create(name, files.log);
  else if (existsSync(socketOf(name))) await programOf(name, files.log).find();
  await setSysctl(`net/ipv6/conf/${name}/disable_ipv6`, '0');
  await ipBatch([
    `link set dev ${name} mtu ${LINK_MTU} addrgenmode none`,
    `link set dev ${name} up`,
    `addr replace ${own.address}/64 dev ${name} nodad`,
  ]);
  const former = [...(present?.peers.keys() ?? [])].filter((key) => !peers.some(({ publicKey }) => publicKey === key));
  const changes = [
    ...(present?.publicKey === own.publicKey ? [] : ['private-key', '/dev/stdin']),
    // wireguard-go would close and open its socket.
    ...(present?.port === port ? [] : ['listen-port', `${port}`]),
    ...former.flatMap((key) => ['peer', key, 'remove']),
    ...peers.flatMap(({ publicKey, address, endpoint }) => [
      ...['peer', publicKey, 'endpoint', `${endpoint.includes(':') ? `[${endpoint}]` : endpoint}:${port}`],
      ...['allowed-ips', `${address}/128`, 'persistent-keepalive', `${KEEPALIVE_S}`],
    ]),
  ];
  if (changes.length === 0) return;
  await runOk(['sh', '-c', WITH_KEY, 'sh', files.key, 'wg', 'set', name, ...changes], { timeoutMs: 20_000 }).catch((error: unknown) => {
    if (!messageOf(error).includes('Address already in use')) throw faultFrom('Failed to configure WireGuard', error);
    throw new Fault('conflict', `UDP port ${port} is in use. Set mesh.encryption.port to a free one`, {}, { cause: error });
  });
}

/** As sentences. */
export async function wireguardFaults({ name, port, own, peers }: WireguardPlan): Promise<string[]> {
  const present = await settingsOf(name);
  if (present === undefined) return ['WireGuard is not running'];
  const link = (await ipShow([`addr show dev ${name}`]))[0]?.[0] as IpLink | undefined;
  if (link?.flags.includes('UP') !== true || link.addr_info?.some(({ local }) => local === own.address) !== true)
    return ['The WireGuard interface is down, or has no address'];
  const hasPeers =
    present.peers.size === peers.length && peers.every((peer) => present.peers.get(peer.publicKey) === `${peer.address}/128`);
  return hasPeers && present.publicKey === own.publicKey && present.port === port
    ? []
    : ['WireGuard has different keys or a different port'];
}

/** The kernel deletes the tunnels on it too. Safe to repeat. */
export async function removeWireguard(name: string): Promise<void> {
  await programs.get(name)?.release();
  if (isPresent(name)) await ipDelete([`link del dev ${name}`]);
  // A process that is still ending would delete the socket of its successor. One that was killed has left its own.
  for (const deadline = performance.now() + STOP_MS; existsSync(socketOf(name)) && performance.now() < deadline;) await delay(POLL_MS);
  await rm(socketOf(name), { force: true });
}

async function create(name: string, log: string): Promise<void> {
  await removeWireguard(name);
  await writeFile(log, '', { mode: 0o600 });
  try {
    await ipBatch([`link add name ${name} type wireguard`]);
  } catch (error) {
    if (!/Unknown device type|Operation not supported/.test(messageOf(error))) throw error;
    const program = programOf(name, log);
    // That of the former interface may still be ending.
    await program.stop();
    await program.ensure();
  }
}

/** Undefined if the interface is missing, or its process does not answer. */
async function settingsOf(name: string): Promise<Settings | undefined> {
  if (!isPresent(name)) return undefined;
  // The output begins with the private key, so no error may quote it.
  const result = await run(['wg', 'show', name, 'dump'], { timeoutMs: 10_000 }).catch(() => undefined);
  if (result?.exitCode !== 0) return undefined;
  const [[, publicKey = '', port] = [], ...peers] = result.stdout
    .trim()
    .split('\n')
    .map((line) => line.split('\t'));
  return { publicKey, port: Number(port), peers: new Map(peers.map(([key = '', , , allowed = '']) => [key, allowed])) };
}
