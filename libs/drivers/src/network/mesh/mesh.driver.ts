import { isDeepStrictEqual } from 'node:util';
import type { NetworkLease, NetworkState } from '@incus/api/networks/network.js';
import { bridgeNetworkNameError } from '@incus/api/values/names.js';
import { messageOf } from '@incus/base/fault.js';
import { ownRules } from '../firewall/own-rules.js';
import { withAddresses, withSubnets } from '../addresses/automatic-subnets.js';
import { checkBridgeAddresses } from '../bridge/bridge-addresses.js';
import { filterBridge, groupPorts, matchesBridges, unfilterBridge } from '../firewall/bridge-netfilter.js';
import { checkNetworkName } from '../bridge/bridge-rules.js';
import { type HostOptions, ManagedBridges, ownerOf } from '../bridge/managed-bridges.js';
import type { MeshAccess, MeshPort } from '../config/mesh-spec.js';
import type { KnownNic, NetworkDriver, NetworkName, NetworkSpec, NicReservation, ReservedAddresses } from '../driver.js';
import { policyOf } from '../firewall/nft-network.js';
import { hostNameOf } from '../links/host-names.js';
import { interfaceState } from '../links/interface-state.js';
import { exists } from '../links/link-files.js';
import { writeFile } from '../../host/lanes/files.js';
import type { Neighbour } from '../../host/helpers/host-monitor.js';
import { dropUnconfirmed, isFurtherAddress } from './further-addresses.js';
import { MeshDnsmasq } from './mesh-dnsmasq.js';
import { MeshEncryption } from './mesh-encryption.js';
import { changePortEntries, convergeEntries, entryFaults } from './mesh-entries.js';
import { meshClearRuleset, meshRuleset } from './mesh-firewall.js';
import { meshLeases, reservedAddresses } from './mesh-leases.js';
import { convergeRoutes, removeTunnel, requireFreeSubnets, tunnelFaults } from './mesh-links.js';
import { GATEWAY_MAC } from './mesh-macs.js';
import { type MeshPlan, meshPlan, withinSubnets } from './mesh-plan.js';
import { checkMeshConfig } from './mesh-rules.js';
import { isEncrypted } from './wireguard-plan.js';
import { balancedForwards, differsInListenersOnly, letTargetsBack, listenAddressesOf, requireForeignListeners } from './mesh-listeners.js';
import { LearnedNeighbours } from './learned-neighbours.js';
import { endStaleConnections } from '../firewall/stale-connections.js';
import { TunnelGuard } from './tunnel-guard.js';

type Config = Readonly<Record<string, string>>;

/** A network that is up on this member. */
interface Applied {
  readonly plan: MeshPlan;
  /** By MAC address. */
  readonly ports: Map<string, MeshPort>;
  readonly dnsmasq: MeshDnsmasq;
  /** A change has failed halfway, so the host may differ from `ports`. */
  isDoubtful: boolean;
}

/**
 * One subnet over all members: a bridge with a VXLAN tunnel on each (decision 79). The kernel and dnsmasq have everything that traffic
 * needs, so it continues without the daemon.
 *
 * Ports are always read from the database under the bridge's lock. So the order of calls does not matter.
 */
export class MeshDriver implements NetworkDriver {
  readonly type = 'mesh';
  private readonly host: ManagedBridges;
  private readonly encryption: MeshEncryption;
  private readonly neighbours: LearnedNeighbours;
  private readonly guard: TunnelGuard;
  /** By the name of the bridge. */
  private readonly applied = new Map<string, Applied>();
  /** The bridge of each network that is up or being started, by its ID. */
  private readonly bridges = new Map<number, string>();

  constructor(private readonly options: HostOptions & { readonly mesh: MeshAccess; readonly sidecar: string }) {
    this.host = new ManagedBridges(options, (bridge) => this.removeAdditions(bridge));
    this.encryption = new MeshEncryption(options.varDir);
    this.neighbours = new LearnedNeighbours(options.sidecar);
    this.guard = new TunnelGuard(options.varDir);
  }

  checkName(name: string): void {
    checkNetworkName(name);
  }

  validate(name: string, config: Config): void {
    checkMeshConfig(name, config);
  }

  validateAddresses(name: string, config: Config, former?: Config): void {
    checkBridgeAddresses(name, config, former);
  }

  async fill(name: string, config: Config, taken: readonly string[] = []): Promise<Config> {
    return this.resolveAuto(name, await withAddresses(config), taken);
  }

  resolveAuto(_name: string, config: Config, taken: readonly string[] = []): Promise<Config> {
    return withSubnets(config, taken);
  }

  async converge(network: NetworkSpec): Promise<void> {
    this.validate(network.name, network.config);
    const plan = meshPlan(network);
    this.forget(plan.bridge);
    this.bridges.set(network.id, plan.bridge);
    await this.host.locked(plan.bridge, () => this.convergePlan(plan));
  }

  /** The rules include the members, on which the tunnel and its entries depend too. */
  async applyRules(network: NetworkSpec): Promise<void> {
    const bridge = hostNameOf(network);
    const isDone = await this.host.locked(bridge, async () => {
      const applied = this.applied.get(bridge);
      if (applied?.isDoubtful !== false || !differsInListenersOnly(applied.plan.spec, network)) return false;
      requireForeignListeners(applied.plan.spec, network);
      const plan = { ...applied.plan, spec: network };
      await this.host.writeRules(bridge, await rulesetOf(plan));
      await letTargetsBack(plan);
      this.applied.set(bridge, { ...applied, plan });
      await this.followConnections(applied.plan, plan);
      return true;
    });
    if (!isDone) await this.converge(network);
  }

  listenAddresses(): string[] {
    return [...this.applied.values()].flatMap(({ plan }) => listenAddressesOf(plan.spec));
  }

  async followPorts(network: number, hwaddrs?: readonly string[]): Promise<void> {
    const bridge = this.bridges.get(network);
    if (bridge === undefined) return;
    await this.host.locked(bridge, async () => {
      const applied = this.applied.get(bridge);
      if (applied?.plan.spec.id !== network) return;
      if (applied.isDoubtful || hwaddrs === undefined) return this.convergePlan(applied.plan);
      const { plan, ports, dnsmasq } = applied;
      const now = new Map(this.portsOf(plan, hwaddrs).map((port) => [port.hwaddr, port]));
      const changed = hwaddrs.filter((hwaddr) => !isDeepStrictEqual(ports.get(hwaddr), now.get(hwaddr)));
      if (changed.length === 0) return;
      const [before = [], after = []] = [ports, now].map((all) => changed.flatMap((hwaddr) => all.get(hwaddr) ?? []));
      applied.isDoubtful = true;
      await dnsmasq.change(before, after);
      await changePortEntries(plan, before, after);
      for (const { hwaddr } of before) ports.delete(hwaddr);
      for (const port of after) ports.set(port.hwaddr, port);
      applied.isDoubtful = false;
      await this.followNeighbours(plan, before, after);
    });
  }

  async claimPort(network: number, instance: number, { device, hwaddr }: NicReservation): Promise<void> {
    await this.options.mesh.claim(network, instance, device);
    await this.followPorts(network, [hwaddr.toLowerCase()]);
    const bridge = this.bridges.get(network);
    if (bridge === undefined) return;
    this.host.dnsmasq(bridge).flush();
    const applied = this.applied.get(bridge);
    const port = applied?.ports.get(hwaddr.toLowerCase());
    if (port === undefined) return;
    await applied?.dnsmasq
      .forgetClient(port)
      .catch((error: unknown) => this.options.warn?.(`Could not end the DHCPv6 lease of "${port.name}": ${messageOf(error)}`));
  }

  mayMislead(entry: Neighbour): boolean {
    const applied = this.applied.get(entry.link);
    return applied?.plan.tunnel !== undefined && isFurtherAddress(applied.plan, applied.ports, entry);
  }

  async dropMisleading(bridges?: ReadonlySet<string>): Promise<void> {
    for (const bridge of bridges ?? [...this.applied.keys()])
      await this.host.locked(bridge, async () => {
        const applied = this.applied.get(bridge);
        if (applied?.plan.tunnel !== undefined) await dropUnconfirmed(applied.plan, applied.ports);
      });
  }

  guardUnavailable(networks: readonly NetworkSpec[]): Promise<void> {
    return this.guard
      .cover(networks)
      .catch((error: unknown) =>
        this.options.warn?.(`Could not filter the tunnel packets of unavailable mesh networks: ${messageOf(error)}`),
      );
  }

  async reserve({ id }: NetworkSpec, nic: NicReservation): Promise<ReservedAddresses> {
    return reservedAddresses(this.options.mesh, id, nic);
  }

  /** A port goes with its NIC's row. */
  release(): Promise<void> {
    return Promise.resolve();
  }

  async leases(network: NetworkSpec, known: readonly KnownNic[], location: string): Promise<NetworkLease[]> {
    return meshLeases(this.options.mesh, network, known, location);
  }

  state(network: NetworkName): Promise<NetworkState> {
    return interfaceState(hostNameOf(network));
  }

  failClosed(network: NetworkSpec): Promise<void> {
    const bridge = hostNameOf(network);
    return this.host.locked(bridge, () => this.host.failClosed(bridge));
  }

  faults(network: NetworkName): Promise<string[]> {
    const bridge = hostNameOf(network);
    return this.host.locked(bridge, async () => {
      const applied = this.applied.get(bridge);
      if (applied === undefined) return ['The network is not applied'];
      const ofLinks = [...(await this.host.faults(bridge, applied.plan.settings)), ...(await tunnelFaults(applied.plan))];
      ofLinks.push(...(await this.encryption.faults(applied.plan)));
      return ofLinks.length > 0 ? ofLinks : entryFaults(applied.plan, applied.ports.values());
    });
  }

  stop(network: NetworkName): Promise<void> {
    const bridge = hostNameOf(network);
    return this.host.locked(bridge, () => this.host.stop(bridge));
  }

  async remove(network: NetworkName): Promise<void> {
    checkNetworkName(network.name);
    const bridge = hostNameOf(network);
    await this.host.locked(bridge, async () => {
      await this.host.remove(bridge);
      this.forget(bridge);
    });
  }

  async removeLeftovers(name: string): Promise<void> {
    if (bridgeNetworkNameError(name) === undefined && (await exists(this.mark(name)))) await this.remove({ id: 0, name });
  }

  rename(network: NetworkName, newName: string): Promise<void> {
    checkNetworkName(newName);
    const [bridge, renamed] = [hostNameOf(network), hostNameOf({ ...network, name: newName })];
    return this.host.locked(bridge, () => this.host.locked(renamed, () => this.host.rename(bridge, renamed)));
  }

  private async convergePlan(wanted: MeshPlan): Promise<void> {
    const former = this.applied.get(wanted.bridge);
    try {
      await this.replacePlan(former, wanted);
    } catch (error) {
      // The next change of a port would bring the plain tunnel back.
      if (isEncrypted(wanted.spec.config) && !isEncrypted(former?.plan.spec.config ?? {})) this.applied.delete(wanted.bridge);
      throw error;
    }
  }

  private async replacePlan(former: Applied | undefined, wanted: MeshPlan): Promise<void> {
    const { bridge, settings } = wanted;
    const plan = await this.encryption.prepare(wanted);
    const ruleset = await rulesetOf(plan);
    // A route that the host has got since must not take a running network down.
    if (!isDeepStrictEqual(subnetsOf(former?.plan), subnetsOf(plan))) await requireFreeSubnets(plan);
    if (former !== undefined) requireForeignListeners(former.plan.spec, plan.spec);
    if (former !== undefined) former.isDoubtful = true;
    await this.host.claiming(bridge, settings, GATEWAY_MAC, async () => {
      await writeFile(this.mark(bridge), '');
      const isNewLink = await this.host.convergeLink(bridge, settings, GATEWAY_MAC, ruleset);
      await (policyOf(plan.spec) === undefined ? unfilterBridge(bridge) : filterBridge(bridge));
      await letTargetsBack(plan);
      await convergeRoutes(plan);
      await this.encryption.convergeTunnel(plan);
      if (policyOf(plan.spec) !== undefined && !(await matchesBridges())) await groupPorts(bridge);
      const [ports, dnsmasq] = [this.portsOf(plan), new MeshDnsmasq(this.host, plan)];
      await convergeEntries(plan, ports);
      await dnsmasq.converge(ports, isNewLink);
      this.applied.set(bridge, { plan, dnsmasq, ports: new Map(ports.map((port) => [port.hwaddr, port])), isDoubtful: false });
      await this.followNeighbours(plan, former?.ports.values() ?? [], ports);
    });
    await this.followConnections(former?.plan, plan);
  }

  /** The network works without this and the next, so a failure does not take it down. */
  private followConnections(before: MeshPlan | undefined, { spec }: MeshPlan): Promise<void> {
    const addresses = [before?.spec ?? spec, spec].flatMap(listenAddressesOf);
    const { balancers = [], localTargets } = spec.mesh?.listeners ?? {};
    const forwards = [...(spec.forwards ?? []), ...balancers.flatMap(balancedForwards).flat()];
    const local = new Set(localTargets);
    return endStaleConnections(this.options.sidecar, addresses, forwards, (target) => local.has(target)).catch((error: unknown) =>
      this.options.warn?.(`Open connections of network "${spec.name}" keep their former targets: ${messageOf(error)}`),
    );
  }

  private followNeighbours(plan: MeshPlan, before: Iterable<MeshPort>, after: readonly MeshPort[]): Promise<void> {
    return this.neighbours
      .follow(plan, before, after)
      .catch((error: unknown) =>
        this.options.warn?.(`Could not announce new MAC addresses on network "${plan.spec.name}": ${messageOf(error)}`),
      );
  }

  private portsOf({ spec, settings }: MeshPlan, hwaddrs?: readonly string[]): MeshPort[] {
    return this.options.mesh.ports(spec.id, hwaddrs).map((port) => withinSubnets(port, settings));
  }

  private async removeAdditions(bridge: string): Promise<void> {
    this.applied.delete(bridge);
    await removeTunnel(bridge);
    await this.encryption.removeUnused();
    await ownRules.remove([ownerOf(bridge)], meshClearRuleset(bridge));
  }

  /** A network has a different ID after its server has joined a cluster. */
  private forget(bridge: string): void {
    for (const [id, known] of this.bridges) if (known === bridge) this.bridges.delete(id);
  }

  /** Distinguishes the directory from that of a bridge network. */
  private mark(bridge: string): string {
    return `${this.host.directory(bridge)}/mesh`;
  }
}

const rulesetOf = async (plan: MeshPlan): Promise<string> =>
  meshRuleset(plan, { matchesBridges: policyOf(plan.spec) !== undefined && (await matchesBridges()) });

const subnetsOf = (plan: MeshPlan | undefined): unknown[] => [plan?.settings.ipv4?.subnet, plan?.settings.ipv6?.subnet];
