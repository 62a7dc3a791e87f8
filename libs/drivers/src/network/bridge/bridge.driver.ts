import { createHash } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import { messageOf } from '@incus/base/fault.js';
import type { NetworkLease, NetworkState } from '@incus/api/networks/network.js';
import { macOfPattern } from '@incus/api/values/mac-pattern.js';
import { bridgeNetworkNameError } from '@incus/api/values/names.js';
import { withAddresses, withSubnets } from '../addresses/automatic-subnets.js';
import { bridgeSettings, usesDnsmasq, type BridgeSettings } from '../config/bridge-settings.js';
import type { KnownNic, NetworkDriver, NetworkSpec, NicRelease, NicReservation, ReservedAddresses } from '../driver.js';
import { rulesetOf } from '../firewall/nft-network.js';
import { interfaceState } from '../links/interface-state.js';
import { exists } from '../links/link-files.js';
import { writeFile } from '../../host/lanes/files.js';
import {
  isRangeFull,
  pinAddresses,
  readAddresses,
  readReservation,
  sharesAddress,
  withKeptAddresses,
  yielded,
} from './address-allocation.js';
import { checkBridgeAddresses } from './bridge-addresses.js';
import { refuseForeignAddresses } from './foreign-addresses.js';
import { enableHairpin } from './hairpin-ports.js';
import { canShareMac, checkBridgeConfig, checkNetworkName } from './bridge-rules.js';
import { hostFileName, hostFiles, hostLine } from './dnsmasq-hosts.js';
import { readText } from './dnsmasq-files.js';
import { askNeighbour, judgeAddresses, neighboursOn } from './given-addresses.js';
import { listLeases, parseLeaseFile } from './leases.js';
import { type HostOptions, ManagedBridges } from './managed-bridges.js';
import { leaseNameOf } from './project-names.js';
import { endStaleConnections } from '../firewall/stale-connections.js';

type Config = Readonly<Record<string, string>>;

export interface BridgeDriverOptions extends HostOptions {
  readonly sidecar: string;
  /** The cluster certificate's fingerprint: bridges get MAC addresses that are stable and differ between clusters. */
  readonly macSeed: () => string;
  /** The `network.hwaddr_pattern` that applies to a network, by its ID. */
  readonly macPattern?: (network: number) => string | undefined;
  /** This member's id, for bridges whose MAC address must differ between members. */
  readonly memberId: () => number;
}

/** The ID of a single server, and of the first member of a cluster. */
const FIRST_MEMBER_ID = 1;

/** Bridge networks: each member has a segment of its own, and its dnsmasq allocates the addresses. */
export class BridgeDriver implements NetworkDriver {
  readonly type = 'bridge';
  private readonly host: ManagedBridges;
  /** The forwards that tracked connections were last compared with, by network. */
  private readonly forwards = new Map<string, NetworkSpec['forwards']>();

  constructor(private readonly options: BridgeDriverOptions) {
    this.host = new ManagedBridges(options);
  }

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
    const { name, config } = network;
    return this.host.locked(name, async () => {
      this.validate(name, config);
      const settings = bridgeSettings(name, config);
      const hwaddr = async (): Promise<string> => settings.hwaddr ?? (await this.stableMac(network));
      await this.host.claiming(name, settings, await hwaddr(), async (isNew) => {
        if (isNew || canShareMac(config)) await writeFile(this.ownMacMark(name), '');
        const isNewLink = await this.host.convergeLink(name, settings, await hwaddr(), rulesetOf(network));
        await this.letBack(network, settings);
        await this.followConnections(network);
        const nics = usesDnsmasq(settings) ? await this.pin(name, settings, reservations) : [];
        await this.host.convergeDnsmasq(name, { settings, args: [], hosts: hostFiles(nics, settings.dns.mode), restart: isNewLink });
      });
    });
  }

  applyRules(network: NetworkSpec): Promise<void> {
    return this.host.locked(network.name, async () => {
      await this.host.writeRules(network.name, rulesetOf(network));
      await this.letBack(network, bridgeSettings(network.name, network.config));
      await this.followConnections(network);
    });
  }

  failClosed({ name }: NetworkSpec): Promise<void> {
    return this.host.locked(name, () => this.host.failClosed(name));
  }

  faults({ name, config }: Pick<NetworkSpec, 'name' | 'config'>): Promise<string[]> {
    return this.host.locked(name, () => this.host.faults(name, bridgeSettings(name, config)));
  }

  remove({ name }: Pick<NetworkSpec, 'id' | 'name'>): Promise<void> {
    checkNetworkName(name);
    return this.host.locked(name, async () => {
      await this.host.remove(name);
      await this.followConnections({ name });
    });
  }

  async removeLeftovers(name: string): Promise<void> {
    if (bridgeNetworkNameError(name) === undefined) await this.remove({ id: 0, name });
  }

  stop({ name }: Pick<NetworkSpec, 'id' | 'name'>): Promise<void> {
    checkNetworkName(name);
    return this.host.locked(name, () => this.host.stop(name));
  }

  rename({ name }: Pick<NetworkSpec, 'id' | 'name'>, newName: string): Promise<void> {
    checkNetworkName(name);
    checkNetworkName(newName);
    return this.host.locked(name, () => this.host.locked(newName, () => this.host.rename(name, newName)));
  }

  reserve(network: NetworkSpec, nic: NicReservation): Promise<ReservedAddresses> {
    return this.host.locked(network.name, async () => {
      const settings = bridgeSettings(network.name, network.config);
      if (!usesDnsmasq(settings)) return { ipv4: nic.ipv4, ipv6: nic.ipv6 };
      const isFixed = nic.ipv4 !== undefined || nic.ipv6 !== undefined;
      const there = isFixed ? await readAddresses(this.host.paths(network.name), this.host.dnsmasq(network.name).leaseFile) : undefined;
      const own = there !== undefined && nic.yields === true ? yielded(nic, there) : nic;
      if (there !== undefined && nic.isGuarded === true) refuseForeignAddresses(settings, own, there);
      const [pinned = own] = await this.pin(network.name, settings, [own]);
      // An instance that is started or changed takes its fixed address from a stopped copy.
      for (const [fileName, host] of there?.reserved ?? []) {
        const isOther = host.hwaddr !== undefined && host.hwaddr !== nic.hwaddr.toLowerCase();
        if (isOther && nic.yields !== true && sharesAddress(host, pinned)) this.host.dnsmasq(network.name).setHost(fileName, undefined);
      }
      this.host.dnsmasq(network.name).setHost(hostFileName(nic), hostLine(pinned, settings.dns.mode));
      await this.host.dnsmasq(network.name).followProjects();
      return { ipv4: pinned.ipv4, ipv6: pinned.ipv6 };
    });
  }

  release(network: NetworkSpec, nic: NicRelease): Promise<void> {
    return this.host.locked(network.name, async () => {
      // A lease that lingers until it expires is no reason to keep an instance from being deleted.
      if (nic.keepsLeases !== true)
        await this.endLeases(network, nic).catch((error: unknown) => {
          this.options.warn?.(`Failed to release leases of ${nic.instanceKey} on ${network.name}: ${messageOf(error)}`);
        });
      this.host.dnsmasq(network.name).setHost(hostFileName(nic), undefined);
      await this.host.dnsmasq(network.name).followProjects();
    });
  }

  private async endLeases(network: NetworkSpec, nic: NicRelease): Promise<void> {
    const paths = this.host.paths(network.name);
    const settings = bridgeSettings(network.name, network.config);
    const holder = {
      hwaddr: nic.hwaddr ?? (await readReservation(paths, hostFileName(nic))).hwaddr,
      hostname: nic.dnsName && leaseNameOf(nic.instanceKey),
    };
    await this.host.endLeases(network.name, settings, holder);
  }

  async addressLack({ name, config }: NetworkSpec, nic: NicReservation): Promise<string | undefined> {
    const settings = bridgeSettings(name, config);
    if (settings.ipv4?.dhcp !== true || nic.config?.['ipv4.address'] === 'none') return undefined;
    if (nic.ipv4 !== undefined || !(await isRangeFull(settings, this.host.paths(name), this.host.dnsmasq(name).leaseFile, nic.hwaddr)))
      return undefined;
    return `All addresses of network "${name}" are leased. Widen its ipv4.dhcp.ranges or its subnet, or delete instances`;
  }

  givenAddresses({ name, config }: NetworkSpec, nic: NicReservation): string[] {
    const { leases } = parseLeaseFile(this.host.dnsmasq(name).leaseFile.latest());
    const neighbours = neighboursOn(name, readText('/proc/net/arp') ?? '');
    const { given, unconfirmed } = judgeAddresses(bridgeSettings(name, config), nic, leases, neighbours);
    for (const address of unconfirmed) askNeighbour(address);
    return given;
  }

  async leases(network: NetworkSpec, known: readonly KnownNic[], location: string): Promise<NetworkLease[]> {
    const leaseFile = await this.host.leaseFile(network.name);
    return listLeases({ network: network.name, config: network.config, known, location, leaseFile });
  }

  state({ name }: Pick<NetworkSpec, 'name'>): Promise<NetworkState> {
    return interfaceState(name);
  }

  /** The network works without this, so a failure does not take it down. */
  private async followConnections({ name, forwards = [] }: Pick<NetworkSpec, 'name' | 'forwards'>): Promise<void> {
    const before = this.forwards.get(name) ?? [];
    if (isDeepStrictEqual(before, forwards)) return;
    const addresses = [...before, ...forwards].map(({ listenAddress }) => listenAddress);
    try {
      await endStaleConnections(this.options.sidecar, addresses, forwards, () => true);
      this.forwards.set(name, forwards);
    } catch (error) {
      this.options.warn?.(`Open connections of network "${name}" keep their former targets: ${messageOf(error)}`);
    }
  }

  private async letBack({ name, forwards = [] }: NetworkSpec, { externalInterfaces, isOpenVSwitch }: BridgeSettings): Promise<void> {
    if (isOpenVSwitch || forwards.length === 0) return;
    const others = new Set(externalInterfaces.map((external) => external.name));
    await enableHairpin(name, (port) => !others.has(port) && !port.startsWith(`${name}-`));
  }

  /** Picks addresses for the NICs that are pinned to one. The hosts files are read only if there are such NICs. */
  private async pin(name: string, settings: BridgeSettings, given: readonly NicReservation[]): Promise<NicReservation[]> {
    const nics: NicReservation[] = [];
    for (const nic of given) {
      const own = nic.isGuarded === true ? await readReservation(this.host.paths(name), hostFileName(nic)) : undefined;
      nics.push(own === undefined ? nic : withKeptAddresses(settings, nic, own));
    }
    if (!nics.some((nic) => (nic.pin ?? []).length > 0)) return nics;
    const there = await readAddresses(this.host.paths(name), this.host.dnsmasq(name).leaseFile);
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

  private async stableMac({ id, name, config }: NetworkSpec): Promise<string> {
    const member = canShareMac(config) ? 0 : (await exists(this.ownMacMark(name))) ? this.options.memberId() : FIRST_MEMBER_ID;
    const hash = createHash('sha256').update(`${this.options.macSeed()}.${member}.${id}`).digest('hex');
    return macOfPattern(hash, this.options.macPattern?.(id));
  }

  /**
   * Marks a bridge whose MAC address is specific to this member. Earlier versions used the first member's address on every member; such a
   * bridge lacks the file and keeps its address.
   */
  private ownMacMark(name: string): string {
    return `${this.host.directory(name)}/own-mac`;
  }
}
