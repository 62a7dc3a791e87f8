import { join } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import { ifPresent } from '../../host/files/if-present.js';
import { inspectProcess, signalProcess, type ProcessIdentity } from '../../host/kernel/detached.js';
import { run } from '../../host/programs/process.js';
import { ownRules } from '../../network/firewall/own-rules.js';
import type { ProxySpec, RelayedProxy } from '../spec/proxy.js';
import { mkdir, readdir, readFile, rm, writeFile } from '../../host/lanes/files.js';
import { leaveService } from '../../host/programs/own-protection.js';
import { addNat, natOwner, natRuleset, removeNat } from './proxy-nat.js';

/** How long a relay may take to exit, in milliseconds. It usually takes about one. */
const END_WAIT_MS = 10_000;

export interface ProxyPaths {
  /** A directory per instance with its run files. */
  readonly runDir: string;
  readonly logDir: string;
  readonly sidecarPath: string;
}

/** A proxy that exists: a relay process, identified by its arguments, or NAT rules. */
interface Present {
  readonly kind: ProxySpec['kind'];
  readonly device: string;
  /** What it does, comparable with {@link Proxies.description}. */
  readonly does: string;
  /** Undefined if the process has exited, or for a NAT proxy. */
  readonly process: ProcessIdentity | undefined;
}

/**
 * The proxies of running instances. VMs have only NAT proxies. Each proxy has a record in the instance's run directory, `proxy.DEVICE` for
 * a process or `nat.DEVICE` for rules, so that a later daemon finds it.
 */
export class Proxies {
  /** @param ended Resolves when a process is gone. */
  constructor(
    private readonly paths: ProxyPaths,
    private readonly ended: (process: ProcessIdentity) => Promise<void>,
  ) {}

  /** Starts and ends proxies until an instance has the wanted ones. Unchanged proxies keep their connections. */
  async follow(key: string, init: ProcessIdentity, wanted: readonly ProxySpec[]): Promise<void> {
    const present = await presentProxies(this.paths.runDir, key);
    const isThere = (proxy: ProxySpec): boolean =>
      present.some(
        (other) => other.kind === proxy.kind && other.device === proxy.device && other.does === this.description(key, init, proxy),
      );
    const kept = new Set(wanted.filter(isThere).map((proxy) => recordName(proxy)));
    // Removed first: an address may pass from one to another.
    for (const proxy of present) if (!kept.has(recordName(proxy))) await this.remove(key, proxy);
    for (const proxy of wanted) {
      if (isThere(proxy)) continue;
      if (proxy.kind === 'relay') await this.startRelay(key, init, proxy);
      else {
        await writeFile(join(this.paths.runDir, key, recordName(proxy)), natRuleset(key, proxy));
        await addNat(key, proxy);
      }
    }
  }

  /**
   * Call when the instance has stopped. Its relays exit by themselves; this waits for them, because the next start needs their addresses.
   */
  async end(key: string): Promise<void> {
    for (const proxy of await presentProxies(this.paths.runDir, key)) await this.remove(key, proxy);
  }

  private async remove(key: string, proxy: Present): Promise<void> {
    const { kind, device, process } = proxy;
    if (kind === 'nat') await removeNat(key, device);
    if (process !== undefined && signalProcess(process, 'SIGTERM')) await this.untilEnded(device, process);
    await rm(join(this.paths.runDir, key, recordName(proxy)), { force: true });
  }

  private async untilEnded(device: string, process: ProcessIdentity): Promise<void> {
    let timer: NodeJS.Timeout | undefined;
    const late = new Promise<'late'>((resolve) => (timer = setTimeout(() => resolve('late'), END_WAIT_MS)));
    const result = await Promise.race([this.ended(process), late]);
    clearTimeout(timer);
    if (result === 'late') throw new Fault('internal', `The proxy of device "${device}" did not end in time`);
  }

  private async startRelay(key: string, init: ProcessIdentity, proxy: RelayedProxy): Promise<void> {
    await mkdir(join(this.paths.logDir, key), { recursive: true, mode: 0o700 });
    const result = await run([this.paths.sidecarPath, ...this.relayArguments(key, init, proxy)]);
    if (result.exitCode === 0) {
      // It may have ended already.
      const { process } = relayOf((await ifPresent(readFile(join(this.paths.runDir, key, recordName(proxy)), 'utf8'))) ?? '');
      if (process !== undefined) leaveService(process.pid);
      return;
    }
    throw new Fault('internal', `Failed to start device "${proxy.device}": ${result.stderr.trim() || `exit status ${result.exitCode}`}`);
  }

  private relayArguments(key: string, init: ProcessIdentity, proxy: RelayedProxy): string[] {
    const record = join(this.paths.runDir, key, recordName(proxy));
    const log = join(this.paths.logDir, key, `proxy.${proxy.device.replaceAll('/', '-')}.log`);
    const { bind, listen, connect, options } = proxy;
    return ['proxy', record, log, String(init.pid), init.startTicks, bind, listen, connect, options.join(',')];
  }

  private description(key: string, init: ProcessIdentity, proxy: ProxySpec): string {
    return proxy.kind === 'nat' ? natRuleset(key, proxy) : this.relayArguments(key, init, proxy).join('\0');
  }
}

/** For an instance that an earlier daemon started. */
export async function adoptNatRules(runDir: string, key: string): Promise<void> {
  for (const { kind, device, does } of await presentProxies(runDir, key))
    if (kind === 'nat') ownRules.adopt({ owner: natOwner(key, device), script: does });
}

/** @returns The devices whose relay process has ended. {@link Proxies.follow} starts them again. */
export async function endedRelays(runDir: string, key: string, wanted: readonly ProxySpec[]): Promise<string[]> {
  const running = (await presentProxies(runDir, key)).filter(({ process }) => process !== undefined).map(({ device }) => device);
  return wanted.filter(({ kind, device }) => kind === 'relay' && !running.includes(device)).map(({ device }) => device);
}

/** The place of `bind` and `listen` among the arguments of a relay. */
const BIND_AT = 5;

/** Where the running relays of an instance listen on the host, as `tcp:0.0.0.0:80`. */
export async function relayAddresses(runDir: string, key: string): Promise<string[]> {
  return (await presentProxies(runDir, key)).flatMap(({ does, process }) => {
    const [bind, listen = ''] = does.split('\0').slice(BIND_AT);
    return process !== undefined && bind === 'host' ? [listen] : [];
  });
}

async function presentProxies(runDir: string, key: string): Promise<Present[]> {
  const dir = join(runDir, key);
  const names = (await ifPresent(readdir(dir))) ?? [];
  const found: Present[] = [];
  for (const record of names) {
    const [, kind, name = ''] = /^(proxy|nat)\.(.+)$/.exec(record) ?? [];
    if (kind === undefined) continue;
    // A relay removes its record when it ends, which may be now.
    const text = await ifPresent(readFile(join(dir, record), 'utf8'));
    if (text === undefined) continue;
    const device = decodeURIComponent(name);
    if (kind === 'nat') found.push({ kind: 'nat', device, does: text, process: undefined });
    else found.push({ kind: 'relay', device, ...relayOf(text) });
  }
  return found;
}

/** Device names may have slashes. */
const recordName = ({ kind, device }: Pick<ProxySpec, 'kind' | 'device'>): string =>
  `${kind === 'nat' ? 'nat' : 'proxy'}.${encodeURIComponent(device)}`;

/** @param record `PID START-TIME`. */
function relayOf(record: string): Pick<Present, 'does' | 'process'> {
  const [, pid = '0', startTicks = ''] = /^(\d+) (\d+)\n$/.exec(record) ?? [];
  const status = inspectProcess(Number(pid));
  if (status === undefined || status.startTicks !== startTicks) return { does: '', process: undefined };
  return { does: status.argv.slice(1).join('\0'), process: { pid: status.pid, startTicks } };
}
