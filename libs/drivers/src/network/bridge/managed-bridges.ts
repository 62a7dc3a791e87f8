import { Fault, messageOf } from '@incus/base/fault.js';
import { Locks } from '@incus/base/locks.js';
import { Undo } from '@incus/base/undo.js';
import { coded } from '@incus/base/standard-refusal.js';
import { addLinks } from '../../host/network/added-links.js';
import { enableForwarding4, enableForwarding6 } from '../../host/network/forwarding.js';
import { ipBatch } from '../../host/network/ip.js';
import { readSysctl } from '../../host/network/sysctl.js';
import { type BridgeSettings, usesDnsmasq } from '../config/bridge-settings.js';
import { defaultDevice } from '../config/tunnels.js';
import { guardBridge, unguardBridge } from '../firewall/bridge-guard.js';
import { networkClearRuleset } from '../firewall/nft-network.js';
import { ownRules } from '../firewall/own-rules.js';
import { exists, linkAttribute, unlessMissing } from '../links/link-files.js';
import type { OvnAccess } from '../network-type.js';
import { chmod, mkdir, readFile, rename, rm, writeFile } from '../../host/lanes/files.js';
import { bridgeFaults } from './bridge-faults.js';
import { bridgeBatch, type ObservedPort, tunnelBatch, wantedParts } from './bridge-links.js';
import { BridgeOwnership } from './bridge-ownership.js';
import { setInterfaceSysctls } from './bridge-sysctls.js';
import { type LeaseHolder, releaseLeases } from './dhcp-release.js';
import { dnsmasqArgs, type DnsmasqPaths, type DnsmasqUser } from './dnsmasq-args.js';
import { DnsmasqProcess, type DnsmasqWanted } from './dnsmasq.process.js';
import { convergeExternal, removeExternal } from './external-interfaces.js';
import type { HostBridge } from './host-bridge.js';
import { LinuxBridge } from './linux-bridge.js';
import { hasOvsBridge, OvsBridge } from './ovs-bridge.js';

export interface HostOptions {
  /** The daemon's state directory. dnsmasq's user must be able to traverse it (mode 0711). */
  readonly varDir: string;
  /** Where dnsmasq's output goes. Default: `logs` below `varDir`. */
  readonly logDir?: string;
  /** For bridges of Open vSwitch. */
  readonly ovn: Pick<OvnAccess, 'openVSwitch'>;
  /** Let dnsmasq log every lease. */
  readonly verbose?: boolean;
  /** Reports a problem that does not stop the network. */
  readonly warn?: (message: string) => void;
}

/**
 * What bridge and mesh networks have on a host: a bridge of Linux or Open vSwitch, dnsmasq and firewall rules. Names are those of interfaces.
 *
 * 1. Callers hold the bridge's lock for every change.
 * 2. The bridge's directory is created first and removed last. So an interface with its name but without a directory is not ours, and is
 *    left alone. {@link BridgeOwnership} decides the other cases.
 * 3. Apart from what dnsmasq was last given, nothing is kept in memory between calls: the state is read from the host.
 */
export class ManagedBridges {
  private readonly locks = new Locks();
  private readonly servers = new Map<string, DnsmasqProcess>();
  /** The bridges that this process has given their guard. */
  private readonly guarded = new Set<string>();
  private forwarding6Done = false;

  /** @param removeAdditions Takes down what a driver has added to a bridge, before the bridge itself. Safe to repeat. */
  constructor(
    private readonly options: HostOptions,
    private readonly removeAdditions?: (name: string) => Promise<void>,
  ) {}

  locked<T>(name: string, work: () => Promise<T>): Promise<T> {
    return this.locks.run(name, work);
  }

  /**
   * Runs `work` once the name is ours. A bridge that is new to this host is removed again if the work fails.
   * @throws Fault if an interface with the name exists and is not ours
   */
  async claiming(name: string, { isOpenVSwitch }: BridgeSettings, hwaddr: string, work: (isNew: boolean) => Promise<void>): Promise<void> {
    const directory = this.directory(name);
    // `bridge.driver` has changed.
    if (isOpenVSwitch !== (await hasOvsBridge(directory))) await this.stop(name);
    const isNew = !(await exists(directory));
    if (await this.bridge(name, isOpenVSwitch).isForeign(hwaddr)) throw alreadyExists(name);
    await mkdir(directory, { recursive: true });
    // The directory may have been created under a stricter umask, and dnsmasq's user has to traverse it.
    await chmod(directory, 0o711);
    await mkdir(this.logDir(), { recursive: true, mode: 0o700 });
    await Undo.run(async (undo) => {
      if (isNew) undo.add('remove the incomplete network', () => this.remove(name));
      await work(isNew);
    });
  }

  /** Applies the interface with its addresses, routes, ports and firewall rules. @returns Whether the interface had to be created. */
  async convergeLink(name: string, settings: BridgeSettings, hwaddr: string, ruleset: string): Promise<boolean> {
    const isNew = !(await exists(`/sys/class/net/${name}`));
    const [bridge, ownership, wanted] = [this.bridge(name, settings.isOpenVSwitch), this.ownership(name), wantedParts(settings)];
    await bridge.ensure(hwaddr, settings);
    await setInterfaceSysctls(name, settings, this.warn);
    // The addresses are read only now, because disabling IPv6 removes its addresses.
    const present = isNew ? undefined : await bridge.observe();
    const observed = present && (await ownership.ownPart(present, wanted));
    const former = observed && { ...observed.bridge, tunnels: observed.ports.map((port) => port.name) };
    await ownership.record(hwaddr, wanted, former ?? wanted);
    const tunnels = tunnelBatch(name, settings, observed?.ports ?? [], await defaultDevice(settings.tunnels));
    const links = bridgeBatch(name, settings, hwaddr, observed?.bridge);
    await Promise.all([ipBatch(links), this.writeRules(name, ruleset), this.enableForwarding(settings)]);
    await addLinks(tunnels);
    if (settings.isOpenVSwitch) await attachTunnels(bridge, settings, observed?.ports ?? []);
    await ownership.record(hwaddr, wanted);
    await convergeExternal(bridge, settings.externalInterfaces, `${this.directory(name)}/external.json`, this.warn);
    this.guarded.delete(name);
    if (await exists(this.guardMark(name))) await this.failClosed(name);
    return isNew;
  }

  /** The guard stays as long as the bridge. A later daemon must write its rule again, so a file records it. */
  async failClosed(name: string): Promise<void> {
    if (this.guarded.has(name) || !(await exists(`/sys/class/net/${name}/bridge`))) return;
    this.guarded.add(name);
    try {
      await writeFile(this.guardMark(name), '');
      await guardBridge(name, (await linkAttribute(name, 'address')) ?? '');
    } catch (error) {
      this.warn(`The guests of "${name}" are not filtered while the firewall is flushed: ${messageOf(error)}`);
    }
  }

  private guardMark(name: string): string {
    return `${this.directory(name)}/guarded`;
  }

  /** @param wanted Its `args` are added to the usual ones. */
  async convergeDnsmasq(name: string, wanted: DnsmasqWanted): Promise<void> {
    const [paths, dnsmasq] = [this.paths(name), this.dnsmasq(name)];
    if (!usesDnsmasq(wanted.settings)) {
      await dnsmasq.stop();
      return rm(paths.leases, { force: true });
    }
    const usual = dnsmasqArgs(name, wanted.settings, paths, await unprivilegedUser(), this.options.verbose === true);
    await dnsmasq.converge({ ...wanted, args: [...usual, ...wanted.args] });
  }

  writeRules(name: string, script: string): Promise<void> {
    return ownRules.write({ owner: ownerOf(name), script });
  }

  async faults(name: string, settings: BridgeSettings): Promise<string[]> {
    const isDead = usesDnsmasq(settings) && this.dnsmasq(name).find() === undefined;
    return [...(await bridgeFaults(this.bridge(name, settings.isOpenVSwitch), settings)), ...(isDead ? ['dnsmasq is not running'] : [])];
  }

  leaseFile(name: string): Promise<string> {
    return this.dnsmasq(name).leaseFile.whole();
  }

  async endLeases(name: string, { ipv4, ipv6 }: BridgeSettings, holder: LeaseHolder): Promise<void> {
    return releaseLeases(await this.leaseFile(name), holder, { ipv4: ipv4?.gateway.address, ipv6: ipv6?.gateway.address });
  }

  /** Keeps the directory with the leases. */
  async stop(name: string): Promise<void> {
    // Firewall chains of this name would belong to another daemon on the host.
    if (!(await exists(this.directory(name)))) return;
    await this.removeAdditions?.(name);
    const bridge = this.bridge(name, await hasOvsBridge(this.directory(name)));
    // The kernel takes tens of milliseconds to delete an interface, so the other steps run in parallel.
    const outcomes = await Promise.allSettled([
      bridge.remove(),
      this.dnsmasq(name).stop(),
      ownRules.remove([ownerOf(name)], networkClearRuleset(name)),
    ]);
    for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason;
    this.guarded.delete(name);
    if (await exists(this.guardMark(name))) await unguardBridge(name);
    await rm(this.guardMark(name), { force: true });
  }

  async remove(name: string): Promise<void> {
    const directory = this.directory(name);
    await this.stop(name);
    this.servers.delete(name);
    await removeExternal(`${directory}/external.json`);
    await rm(this.paths(name).log, { force: true });
    await rm(directory, { recursive: true, force: true });
  }

  /** Leaves the bridge stopped. @throws Fault if an interface has the new name */
  async rename(name: string, newName: string): Promise<void> {
    if (await exists(`/sys/class/net/${newName}`)) throw alreadyExists(newName);
    await this.stop(name);
    await rm(this.paths(name).log, { force: true });
    // When an interrupted rename is repeated, only the new directory exists.
    if (await exists(this.directory(name))) await rename(this.directory(name), this.directory(newName));
  }

  private readonly warn = (message: string): void => this.options.warn?.(message);

  private async enableForwarding({ ipv4, ipv6 }: BridgeSettings): Promise<void> {
    if (ipv4?.routing === true) await enableForwarding4();
    if (ipv6?.routing !== true) return;
    // Existing interfaces need the setting once. Later ones inherit the default.
    if (this.forwarding6Done && (await readSysctl('net/ipv6/conf/all/forwarding')) === '1') return;
    await enableForwarding6();
    this.forwarding6Done = true;
  }

  private bridge(name: string, isOpenVSwitch: boolean): HostBridge {
    const ownership = this.ownership(name);
    return isOpenVSwitch
      ? new OvsBridge(name, this.directory(name), ownership, this.options.ovn.openVSwitch(), this.warn)
      : new LinuxBridge(name, ownership);
  }

  private ownership(name: string): BridgeOwnership {
    return new BridgeOwnership(name, this.directory(name));
  }

  directory(name: string): string {
    return `${this.options.varDir}/networks/${name}`;
  }

  private logDir(): string {
    return this.options.logDir ?? `${this.options.varDir}/logs`;
  }

  paths(name: string): DnsmasqPaths {
    const file = (suffix: string): string => `${this.directory(name)}/dnsmasq.${suffix}`;
    return {
      leases: file('leases'),
      hosts: file('hosts'),
      raw: file('raw'),
      names: file('names'),
      projectNames: file('project-names'),
      projectOptions: file('project-options'),
      macTags: file('mac-tags'),
      pid: file('pid'),
      log: `${this.logDir()}/dnsmasq.${name}.log`,
    };
  }

  dnsmasq(name: string): DnsmasqProcess {
    const known = this.servers.get(name) ?? new DnsmasqProcess(name, this.paths(name), (message) => this.warn(message));
    this.servers.set(name, known);
    return known;
  }
}

/** Open vSwitch keeps the port of a deleted interface. @param former The ports that were tunnels of the daemon. */
async function attachTunnels(bridge: HostBridge, { tunnels }: BridgeSettings, former: readonly ObservedPort[]): Promise<void> {
  for (const { name } of former) if (!(await exists(`/sys/class/net/${name}`))) await bridge.detach(name);
  for (const { name } of tunnels) await bridge.attach(name);
}

/** Of the bridge's firewall rules. */
export const ownerOf = (name: string): string => `network "${name}"`;

const alreadyExists = (name: string): Fault =>
  new Fault('internal', `Network interface ${JSON.stringify(name)} already exists`, coded('name-taken'));

/** The account dnsmasq drops to, as Incus picks it. */
async function unprivilegedUser(): Promise<DnsmasqUser> {
  const [passwd, group] = await Promise.all(['/etc/passwd', '/etc/group'].map((path) => unlessMissing(readFile(path, 'utf8'))));
  const first = (file: string | undefined, names: readonly string[]): string | undefined =>
    names.find((name) => (file ?? '').split('\n').some((line) => line.startsWith(`${name}:`)));
  return { user: first(passwd, ['incus', 'nobody']), group: first(group, ['incus', 'nogroup']) };
}
