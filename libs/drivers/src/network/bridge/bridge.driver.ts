import { createHash } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { chmod, mkdir, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { Fault, messageOf } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import type { NetworkLease, NetworkState } from '@incus/api/networks/network.js';
import { macOfPattern } from '@incus/api/values/mac-pattern.js';
import { bridgeNetworkNameError } from '@incus/api/values/names.js';
import { enableForwarding4, enableForwarding6, ignoreRouters } from '../../host/network/forwarding.js';
import { addLinks } from '../../host/network/added-links.js';
import { ipBatch } from '../../host/network/ip.js';
import type { ProcessIdentity } from '../../host/kernel/detached.js';
import { readSysctl, setSysctl } from '../../host/network/sysctl.js';
import { withAddresses, withSubnets } from '../addresses/automatic-subnets.js';
import { pinAddresses, readAddresses, readReservation, sharesAddress, yielded } from './address-allocation.js';
import { bridgeBatch, type ObservedPort, tunnelBatch, wantedParts } from './bridge-links.js';
import { bridgeFaults } from './bridge-faults.js';
import type { HostBridge } from './host-bridge.js';
import { LinuxBridge } from './linux-bridge.js';
import { hasOvsBridge, OvsBridge } from './ovs-bridge.js';
import type { OvnAccess } from '../network-type.js';
import { BridgeOwnership } from './bridge-ownership.js';
import { defaultDevice } from '../config/tunnels.js';
import { checkBridgeAddresses } from './bridge-addresses.js';
import { canShareMac, checkBridgeConfig, checkNetworkName } from './bridge-rules.js';
import { filtersBridges } from './bridge-netfilter.js';
import { bridgeSettings, usesDnsmasq, type BridgeSettings } from '../config/bridge-settings.js';
import { dnsmasqArgs, type DnsmasqPaths, type DnsmasqUser } from './dnsmasq-args.js';
import { hostFileName, hostFiles, hostLine } from './dnsmasq-hosts.js';
import { DnsmasqProcess } from './dnsmasq.process.js';
import { releaseLeases } from './dhcp-release.js';
import type { KnownNic, NetworkDriver, NetworkSpec, NicRelease, NicReservation, ReservedAddresses } from '../driver.js';
import { convergeExternal, removeExternal } from './external-interfaces.js';
import { interfaceState } from '../links/interface-state.js';
import { listLeases } from './leases.js';
import { leaseNameOf } from './project-names.js';
import { exists, unlessMissing } from '../links/link-files.js';
import { networkClearRuleset, rulesetOf } from '../firewall/nft-network.js';
import { ownRules } from '../firewall/own-rules.js';

type Config = Readonly<Record<string, string>>;

export interface BridgeDriverOptions {
  /** The daemon's state directory. dnsmasq's user must be able to traverse it (mode 0711). */
  readonly varDir: string;
  /** Where dnsmasq's output goes. Default: `logs` below `varDir`. */
  readonly logDir?: string;
  /** The cluster certificate's fingerprint: bridges get MAC addresses that are stable and differ between clusters. */
  readonly macSeed: () => string;
  /** The `network.hwaddr_pattern` that applies to a network, by its ID. */
  readonly macPattern?: (network: number) => string | undefined;
  /** This member's id, for bridges whose MAC address must differ between members. */
  readonly memberId: () => number;
  /** For bridges of Open vSwitch. */
  readonly ovn: Pick<OvnAccess, 'openVSwitch'>;
  /** Let dnsmasq log every lease. */
  readonly verbose?: boolean;
  /** Reports a problem that does not stop the network. */
  readonly warn?: (message: string) => void;
}

/** The ID of a single server, and of the first member of a cluster. */
const FIRST_MEMBER_ID = 1;

/**
 * Managed bridges, of Linux or Open vSwitch, with dnsmasq and nftables.
 *
 * 1. Operations on one network never overlap.
 * 2. The network's directory is created first and removed last. So an interface with the network's name but without a directory is not
 *    ours, and is left alone. {@link BridgeOwnership} decides the other cases.
 * 3. Apart from what dnsmasq was last given, nothing is kept in memory between calls: the state is read from the host.
 */
export class BridgeDriver implements NetworkDriver {
  readonly type = 'bridge';
  private readonly busy = new Map<string, Promise<unknown>>();
  private readonly servers = new Map<string, DnsmasqProcess>();
  private forwarding6Done = false;

  constructor(private readonly options: BridgeDriverOptions) {}

  checkName(name: string): void {
    checkNetworkName(name);
  }

  validate(name: string, config: Config): void {
    checkNetworkName(name);
    checkBridgeConfig(name, config);
  }

  validateAddresses(name: string, config: Config, former?: Config): void {
    checkBridgeAddresses(name, config, former);
  }

  async fill(name: string, config: Config, taken: readonly string[] = []): Promise<Config> {
    return this.resolveAuto(name, await withAddresses(config), taken);
  }

  async resolveAuto(name: string, config: Config, taken: readonly string[] = []): Promise<Config> {
    const filled = await withSubnets(config, taken);
    if (filled !== config) this.validate(name, filled);
    return filled;
  }

  converge(network: NetworkSpec, reservations: readonly NicReservation[]): Promise<void> {
    return this.alone(network.name, async () => {
      this.validate(network.name, network.config);
      const settings = bridgeSettings(network.name, network.config);
      // `bridge.driver` has changed.
      if (settings.isOpenVSwitch !== (await hasOvsBridge(this.directory(network.name)))) await this.stopNow(network.name);
      const isNew = await this.claim(this.bridge(network.name, settings.isOpenVSwitch), settings.hwaddr ?? (await this.stableMac(network)));
      await Undo.run(async (undo) => {
        if (isNew) undo.add('remove the incomplete network', () => this.removeNow(network.name));
        if (isNew || canShareMac(network.config)) await writeFile(this.ownMacMark(network.name), '');
        await this.convergeHost(network, settings, reservations);
      });
    });
  }

  applyRules(network: NetworkSpec): Promise<void> {
    return this.alone(network.name, async () => {
      await writeRules(network);
      await this.letBack(network, bridgeSettings(network.name, network.config));
    });
  }

  faults({ name, config }: Pick<NetworkSpec, 'name' | 'config'>): Promise<string[]> {
    return this.alone(name, async () => {
      const settings = bridgeSettings(name, config);
      const isDead = usesDnsmasq(settings) && this.helpers({ name }).length === 0;
      return [...(await bridgeFaults(this.bridge(name, settings.isOpenVSwitch), settings)), ...(isDead ? ['dnsmasq is not running'] : [])];
    });
  }

  helpers({ name }: Pick<NetworkSpec, 'name'>): ProcessIdentity[] {
    const running = this.dnsmasq(name).find();
    return running === undefined ? [] : [running];
  }

  remove({ name }: Pick<NetworkSpec, 'id' | 'name'>): Promise<void> {
    checkNetworkName(name);
    return this.alone(name, () => this.removeNow(name));
  }

  async removeLeftovers(name: string): Promise<void> {
    if (bridgeNetworkNameError(name) === undefined) await this.remove({ id: 0, name });
  }

  stop({ name }: Pick<NetworkSpec, 'id' | 'name'>): Promise<void> {
    checkNetworkName(name);
    return this.alone(name, () => this.stopNow(name));
  }

  rename({ name }: Pick<NetworkSpec, 'id' | 'name'>, newName: string): Promise<void> {
    checkNetworkName(name);
    checkNetworkName(newName);
    return this.alone(name, () =>
      this.alone(newName, async () => {
        if (await exists(`/sys/class/net/${newName}`)) throw alreadyExists(newName);
        await this.stopNow(name);
        await rm(this.paths(name).log, { force: true });
        // When an interrupted rename is repeated, only the new directory exists.
        if (await exists(this.directory(name))) await rename(this.directory(name), this.directory(newName));
      }),
    );
  }

  reserve(network: NetworkSpec, nic: NicReservation): Promise<ReservedAddresses> {
    return this.alone(network.name, async () => {
      const settings = bridgeSettings(network.name, network.config);
      if (!usesDnsmasq(settings)) return { ipv4: nic.ipv4, ipv6: nic.ipv6 };
      const isFixed = nic.ipv4 !== undefined || nic.ipv6 !== undefined;
      const there = isFixed ? await readAddresses(this.paths(network.name)) : undefined;
      const own = there !== undefined && nic.yields === true ? yielded(nic, there) : nic;
      const [pinned = own] = await this.pin(network.name, settings, [own]);
      // An instance that is started or changed takes its fixed address from a stopped copy.
      for (const [fileName, host] of there?.reserved ?? []) {
        const isOther = host.hwaddr !== undefined && host.hwaddr !== nic.hwaddr.toLowerCase();
        if (isOther && nic.yields !== true && sharesAddress(host, pinned)) this.dnsmasq(network.name).setHost(fileName, undefined);
      }
      this.dnsmasq(network.name).setHost(hostFileName(nic), hostLine(pinned, settings.dns.mode));
      await this.dnsmasq(network.name).followProjects();
      return { ipv4: pinned.ipv4, ipv6: pinned.ipv6 };
    });
  }

  release(network: NetworkSpec, nic: NicRelease): Promise<void> {
    return this.alone(network.name, async () => {
      // A lease that lingers until it expires is no reason to keep an instance from being deleted.
      if (nic.keepsLeases !== true)
        await this.endLeases(network, nic).catch((error: unknown) => {
          this.warn(`Failed to release leases of ${nic.instanceKey} on ${network.name}: ${messageOf(error)}`);
        });
      this.dnsmasq(network.name).setHost(hostFileName(nic), undefined);
      await this.dnsmasq(network.name).followProjects();
    });
  }

  private async endLeases(network: NetworkSpec, nic: NicRelease): Promise<void> {
    const paths = this.paths(network.name);
    const settings = bridgeSettings(network.name, network.config);
    const holder = {
      hwaddr: nic.hwaddr ?? (await readReservation(paths, hostFileName(nic))).hwaddr,
      hostname: nic.dnsName && leaseNameOf(nic.instanceKey),
    };
    const servers = { ipv4: settings.ipv4?.gateway.address, ipv6: settings.ipv6?.gateway.address };
    await releaseLeases(readLeaseFile(paths), holder, servers);
  }

  async leases(network: NetworkSpec, known: readonly KnownNic[], location: string): Promise<NetworkLease[]> {
    const leaseFile = readLeaseFile(this.paths(network.name));
    return listLeases({ network: network.name, config: network.config, known, location, leaseFile });
  }

  state({ name }: Pick<NetworkSpec, 'name'>): Promise<NetworkState> {
    return interfaceState(name);
  }

  /** @returns Whether the network is new to this host. @throws Fault if an interface with its name exists and is not ours */
  private async claim(bridge: HostBridge, hwaddr: string): Promise<boolean> {
    const directory = this.directory(bridge.name);
    const known = await exists(directory);
    if (await bridge.isForeign(hwaddr)) throw alreadyExists(bridge.name);
    await mkdir(directory, { recursive: true });
    // The directory may have been created under a stricter umask, and dnsmasq's user has to traverse it.
    await chmod(directory, 0o711);
    await mkdir(this.logDir(), { recursive: true, mode: 0o700 });
    return !known;
  }

  private async convergeHost(network: NetworkSpec, settings: BridgeSettings, reservations: readonly NicReservation[]): Promise<void> {
    const { name } = network;
    const hwaddr = settings.hwaddr ?? (await this.stableMac(network));
    const isNew = !(await exists(`/sys/class/net/${name}`));
    const [bridge, ownership, wanted] = [this.bridge(name, settings.isOpenVSwitch), this.ownership(name), wantedParts(settings)];
    await bridge.ensure(hwaddr, settings);
    await this.setInterfaceSysctls(name, settings);
    // The addresses are read only now, because disabling IPv6 removes its addresses.
    const present = isNew ? undefined : await bridge.observe();
    const observed = present && (await ownership.ownPart(present, wanted));
    const former = observed && { ...observed.bridge, tunnels: observed.ports.map((port) => port.name) };
    await ownership.record(hwaddr, wanted, former ?? wanted);
    const tunnels = tunnelBatch(name, settings, observed?.ports ?? [], await defaultDevice(settings.tunnels));
    const links = bridgeBatch(name, settings, hwaddr, observed?.bridge);
    await Promise.all([ipBatch(links), writeRules(network), this.enableForwarding(settings)]);
    await addLinks(tunnels);
    if (settings.isOpenVSwitch) await attachTunnels(bridge, settings, observed?.ports ?? []);
    await ownership.record(hwaddr, wanted);
    await convergeExternal(bridge, settings.externalInterfaces, `${this.directory(name)}/external.json`, this.warn);
    await this.letBack(network, settings);
    await this.convergeDnsmasq(name, settings, reservations, isNew);
  }

  /** With bridge netfilter, turns on hairpin mode for the ports, so that an instance can reach itself through a forward. */
  private async letBack({ name, forwards = [] }: NetworkSpec, { externalInterfaces, isOpenVSwitch }: BridgeSettings): Promise<void> {
    if (isOpenVSwitch || forwards.length === 0 || !((await filtersBridges(4)) || (await filtersBridges(6)))) return;
    const others = new Set(externalInterfaces.map((external) => external.name));
    for (const port of await readdir(`/sys/class/net/${name}/brif`)) {
      if (others.has(port) || port.startsWith(`${name}-`)) continue;
      // The port may just have been removed with its instance.
      await writeFile(`/sys/class/net/${name}/brif/${port}/hairpin_mode`, '1').catch((error: NodeJS.ErrnoException) => {
        if (error.code !== 'ENOENT') throw error;
      });
    }
  }

  private async setInterfaceSysctls(name: string, settings: BridgeSettings): Promise<void> {
    // Without it the kernel drops a new address of the same subnet together with the old one.
    await setSysctl(`net/ipv4/conf/${name}/promote_secondaries`, '1');
    // Instances must learn of a new MAC address at once, as after a join. Otherwise they lose the gateway for half a minute.
    await setSysctl(`net/ipv4/conf/${name}/arp_notify`, '1');
    const snooping = `/sys/class/net/${name}/bridge/multicast_snooping`;
    // Kernels without the file never snoop.
    if (await exists(snooping)) await writeFile(snooping, settings.snoopsMulticast ? '1' : '0');
    const v6 = `net/ipv6/conf/${name}`;
    if ((await readSysctl(`${v6}/disable_ipv6`)) === undefined) {
      if (settings.ipv6 === undefined) return;
      throw new Fault('internal', 'Network has ipv6.address but kernel IPv6 support is missing');
    }
    await ignoreRouters(name);
    if (settings.ipv6 === undefined) {
      // Otherwise guests could reach the host at a predictable link-local address, or give it one by a router advertisement.
      await setSysctl(`${v6}/disable_ipv6`, '1');
    } else {
      await setSysctl(`${v6}/disable_ipv6`, '0');
      await setSysctl(`${v6}/autoconf`, '0');
      await setSysctl(`${v6}/accept_dad`, '0');
      await setSysctl(`${v6}/ndisc_notify`, '1');
    }
    const filtering = `/sys/class/net/${name}/bridge/vlan_filtering`;
    // Kernels without VLAN filtering lack the file. Only NICs with VLANs need it, and they report that themselves.
    if (await exists(filtering)) {
      await writeFile(filtering, '1').catch((error: unknown) => {
        this.warn(`Failed enabling VLAN filtering on ${name}: ${messageOf(error)}`);
      });
    }
  }

  private async enableForwarding({ ipv4, ipv6 }: BridgeSettings): Promise<void> {
    if (ipv4?.routing === true) await enableForwarding4();
    if (ipv6?.routing !== true) return;
    // Existing interfaces need the setting once. Later ones inherit the default.
    if (this.forwarding6Done && (await readSysctl('net/ipv6/conf/all/forwarding')) === '1') return;
    await enableForwarding6();
    this.forwarding6Done = true;
  }

  private async convergeDnsmasq(name: string, settings: BridgeSettings, nics: readonly NicReservation[], restart: boolean): Promise<void> {
    const paths = this.paths(name);
    const dnsmasq = this.dnsmasq(name);
    if (!usesDnsmasq(settings)) {
      await dnsmasq.stop();
      return rm(paths.leases, { force: true });
    }
    const args = dnsmasqArgs(name, settings, paths, await unprivilegedUser(), this.options.verbose === true);
    const pinned = await this.pin(name, settings, nics);
    await dnsmasq.converge({ args, settings, hosts: hostFiles(pinned, settings.dns.mode), restart });
  }

  /** Picks addresses for the NICs that are pinned to one. The hosts files are read only if there are such NICs. */
  private async pin(name: string, settings: BridgeSettings, nics: readonly NicReservation[]): Promise<NicReservation[]> {
    if (!nics.some((nic) => (nic.pin ?? []).length > 0)) return [...nics];
    const there = await readAddresses(this.paths(name));
    const reserved = new Map(there.reserved);
    const remember = (nic: NicReservation): void => {
      const before = reserved.get(hostFileName(nic));
      const [ipv4, ipv6] = [nic.ipv4 ?? before?.ipv4, nic.ipv6 ?? before?.ipv6];
      reserved.set(hostFileName(nic), { hwaddr: nic.hwaddr, ipv4, ipv6, name: undefined });
    };
    // Configured addresses first: none of them may be picked for another NIC.
    for (const nic of nics) remember(nic);
    return nics.map((nic) => {
      const pinned = pinAddresses(settings, nic, { ...there, reserved });
      remember(pinned);
      return pinned;
    });
  }

  private async stopNow(name: string): Promise<void> {
    // Firewall chains of this name would belong to another daemon on the host.
    if (!(await exists(this.directory(name)))) return;
    const bridge = this.bridge(name, await hasOvsBridge(this.directory(name)));
    // The kernel takes tens of milliseconds to delete an interface, so the other steps run in parallel.
    const outcomes = await Promise.allSettled([
      bridge.remove(),
      this.dnsmasq(name).stop(),
      ownRules.remove([ownerOf(name)], networkClearRuleset(name)),
    ]);
    for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason;
  }

  private async removeNow(name: string): Promise<void> {
    const directory = this.directory(name);
    await this.stopNow(name);
    this.servers.delete(name);
    await removeExternal(`${directory}/external.json`);
    await rm(this.paths(name).log, { force: true });
    await rm(directory, { recursive: true, force: true });
  }

  private async stableMac({ id, name, config }: NetworkSpec): Promise<string> {
    const member = canShareMac(config) ? 0 : (await exists(this.ownMacMark(name))) ? this.options.memberId() : FIRST_MEMBER_ID;
    const hash = createHash('sha256').update(`${this.options.macSeed()}.${member}.${id}`).digest('hex');
    return macOfPattern(hash, this.options.macPattern?.(id));
  }

  private readonly warn = (message: string): void => this.options.warn?.(message);

  /**
   * Marks a bridge whose MAC address is specific to this member. Earlier versions used the first member's address on every member; such a
   * bridge lacks the file and keeps its address.
   */
  private ownMacMark(name: string): string {
    return `${this.directory(name)}/own-mac`;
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

  private directory(name: string): string {
    return `${this.options.varDir}/networks/${name}`;
  }

  private logDir(): string {
    return this.options.logDir ?? `${this.options.varDir}/logs`;
  }

  private paths(name: string): DnsmasqPaths {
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

  private dnsmasq(name: string): DnsmasqProcess {
    const known = this.servers.get(name) ?? new DnsmasqProcess(this.paths(name), (message) => this.warn(message));
    this.servers.set(name, known);
    return known;
  }

  /** Runs work on a network after all earlier work on it has succeeded or failed. */
  private async alone<T>(name: string, work: () => Promise<T>): Promise<T> {
    const before = this.busy.get(name) ?? Promise.resolve();
    const mine = before.then(work, work);
    this.busy.set(name, mine);
    try {
      return await mine;
    } finally {
      if (this.busy.get(name) === mine) this.busy.delete(name);
    }
  }
}

/** Open vSwitch keeps the port of a deleted interface. @param former The ports that were tunnels of the daemon. */
async function attachTunnels(bridge: HostBridge, { tunnels }: BridgeSettings, former: readonly ObservedPort[]): Promise<void> {
  for (const { name } of former) if (!(await exists(`/sys/class/net/${name}`))) await bridge.detach(name);
  for (const { name } of tunnels) await bridge.attach(name);
}

const ownerOf = (name: string): string => `network "${name}"`;

const writeRules = (network: NetworkSpec): Promise<void> => ownRules.write({ owner: ownerOf(network.name), script: rulesetOf(network) });

const alreadyExists = (name: string): Fault => new Fault('internal', `Network interface ${JSON.stringify(name)} already exists`);

function readLeaseFile(paths: DnsmasqPaths): string {
  return existsSync(paths.leases) ? readFileSync(paths.leases, 'utf8') : '';
}

/** The account dnsmasq drops to, as Incus picks it. */
async function unprivilegedUser(): Promise<DnsmasqUser> {
  const [passwd, group] = await Promise.all(['/etc/passwd', '/etc/group'].map((path) => unlessMissing(readFile(path, 'utf8'))));
  const first = (file: string | undefined, names: readonly string[]): string | undefined =>
    names.find((name) => (file ?? '').split('\n').some((line) => line.startsWith(`${name}:`)));
  return { user: first(passwd, ['incus', 'nobody']), group: first(group, ['incus', 'nogroup']) };
}
