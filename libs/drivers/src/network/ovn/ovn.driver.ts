import { isDeepStrictEqual } from 'node:util';
import { networkNameError, requireName } from '@incus/api/values/names.js';
import { Fault, faultFrom } from '@incus/base/fault.js';
import { isTrue } from '@incus/api/values/go-text.js';
import type { NetworkLoadBalancerState } from '@incus/api/networks/network-load-balancer.js';
import type { NetworkLease, NetworkState } from '@incus/api/networks/network.js';
import type { BridgeOwner } from '../../ovsdb/bridge-owners.js';
import { OpenVSwitch } from '../../ovsdb/open-vswitch.js';
import { withOvsdb } from '../../ovsdb/ovsdb-connection.js';
import { referredRows } from '../../ovsdb/ovsdb-values.js';
import { withAddresses, withSubnets } from '../addresses/automatic-subnets.js';
import type { KnownNic, NetworkDriver, NetworkSpec, NicRelease, NicReservation, ReservedAddresses } from '../driver.js';
import { type ExternalInterface, externalInterfacesOf } from '../config/bridge-settings.js';
import { ActiveChassis } from './active-chassis.js';
import { connectExternal } from './external-links.js';
import { forgetFormerOwners } from './learned-neighbours.js';
import { Northbound } from './northbound.js';
import { subnetsOf } from './ovn-addresses.js';
import { tunnelMtu } from './ovn-mtu.js';
import { ovnNames, portName } from './ovn-names.js';
import { ruleRows } from './ovn-acl-rows.js';
import { healthOf, probeRows } from './ovn-balancer-rows.js';
import type { OvnLoadBalancer, OvnNetwork, OvnPort } from './ovn-network.js';
import { OvnTransits } from './ovn-transits.js';
import { NetworkPorts, noAddressFor } from './network-ports.js';
import { surplusOfNetwork } from './northbound-removals.js';
import { changesOf, rowName } from './northbound-rows.js';
import { chassisOf, externalPortsOf, gatewaysOf } from './member-rows.js';
import { networkRows } from './ovn-network-rows.js';
import { addressesOf, singlePortRows } from './ovn-port-rows.js';
import { checkOvnConfig } from './ovn-rules.js';
import { hasTunnels, tunnelInterfaces } from './ovn-tunnels.js';
import { routerMac } from './router-mac.js';
import { givenNetwork, type StoredNetwork } from './stored-network.js';
import { connectUplink, disconnectUplinks } from './uplink-links.js';
import { canonicalConfig } from '../addresses/canonical-values.js';
import type { OvnAccess } from '../network-type.js';
import { type FailedPart, PartlyApplied } from '../partly-applied.js';

type Config = Readonly<Record<string, string>>;

export interface OvnDriverOptions extends OvnAccess {
  /** Distinguishes this daemon from others that share the host's Open vSwitch, whichever cluster it is in. Default: the owner. */
  readonly varDir?: string;
  readonly memberId: () => number;
  /** Seed for the MAC addresses of routers: the same on all members, and different between clusters. */
  readonly macSeed: () => string;
  /** The `network.hwaddr_pattern` that applies to a network, by its ID. */
  readonly macPattern?: (network: number) => string | undefined;
  readonly warn?: (message: string) => void;
}

/**
 * Runs OVN networks, which span all members.
 *
 * 1. One transaction makes the northbound database match the spec from any state. It serves to create, update and repair a network.
 * 2. Only committed state is written to OVN. A NIC's addresses are stored before its port is written.
 * 3. Foreign rows are neither changed nor deleted (`OwnRows`).
 * 4. On this host, the driver only connects the uplink. NICs are attached when their instance starts.
 */
export class OvnDriver implements NetworkDriver {
  readonly type = 'ovn';
  private readonly northbound: Northbound;
  private readonly activeChassis: ActiveChassis;
  /** The transit switches to other OVN deployments. */
  readonly transits: OvnTransits;

  constructor(private readonly options: OvnDriverOptions) {
    this.northbound = new Northbound({
      remote: options.northbound,
      owner: options.owner,
      ...(options.onForeignChange === undefined ? {} : { onForeignChange: options.onForeignChange }),
    });
    const onChange = (): void => options.onForeignChange?.();
    this.transits = new OvnTransits(this.northbound, onChange, options.warn);
    this.activeChassis = new ActiveChassis(onChange);
  }

  checkName(name: string): void {
    requireName(networkNameError, name);
  }

  validate(name: string, config: Config): void {
    checkOvnConfig(name, config);
  }

  validateAddresses(): void {
    // `validate` has already checked the addresses.
  }

  async fill(name: string, config: Config, taken: readonly string[] = []): Promise<Config> {
    return this.resolveAuto(name, await withAddresses(config), taken);
  }

  async resolveAuto(name: string, config: Config, taken: readonly string[] = []): Promise<Config> {
    const filled = { ...(await withSubnets(config, taken)) };
    if (!filled['bridge.mtu']) filled['bridge.mtu'] = String(await tunnelMtu((await this.openVSwitch.chassis()).tunnelAddress));
    this.validate(name, filled);
    return filled;
  }

  /** A configuration that is not committed yet is tried on this host and checked against OVN, but not written there. */
  async converge(spec: NetworkSpec, reservations: readonly NicReservation[]): Promise<void> {
    this.validate(spec.name, spec.config);
    const uplink = spec.overlay?.uplink;
    const stored = this.stored(spec, reservations);
    await this.northbound.use();
    this.northbound.rowsOf(spec.id).requireNotForeign();
    try {
      if (uplink !== undefined) await connectUplink(this.openVSwitch, uplink, this.bridgeOwner);
      const external = await this.externalOf(spec);
      const isCommitted = isDeepStrictEqual({ ...stored.spec()?.config }, { ...spec.config });
      if (!isCommitted) this.check(spec, stored);
      const failed = isCommitted ? await this.apply(spec, stored, external) : [];
      await this.connectExternal(spec, external);
      if (isCommitted) await this.dropUplinks();
      if (failed.length > 0) throw new PartlyApplied(failed);
    } catch (error) {
      // The caller forgets a new network that failed, so a sweep has to remove its rows and its connection to the uplink.
      this.options.onForeignChange?.();
      throw error;
    }
  }

  async applyRules(spec: NetworkSpec, reservations: readonly NicReservation[]): Promise<void> {
    const failed = await this.apply(spec, this.stored(spec, reservations), await this.externalOf(spec));
    if (failed.length > 0) throw new PartlyApplied(failed);
  }

  /** @returns The links that failed, and the first NIC without an address. They do not keep the rest of the network from being written. */
  private async apply(given: NetworkSpec, stored: StoredNetwork, external: readonly ExternalInterface[]): Promise<FailedPart[]> {
    const here = { member: this.options.memberId(), name: (await this.openVSwitch.chassis()).name };
    const { links, failures } = await this.transits.linksOf(given);
    let unaddressed: readonly NicReservation[] = [];
    await this.northbound.changeNetwork(given.id, {
      prepare: () => this.storeAddresses(given.id, stored),
      rows: (own) => {
        const [spec, nics] = [stored.spec(), stored.nics()];
        if (spec === undefined) return [];
        const ports = new NetworkPorts(own, spec.config, nics);
        if (ports.unstored.size > 0) return undefined;
        ({ unaddressed } = ports);
        return networkRows({
          ...this.networkOf(spec, ports.portsOf(nics, spec)),
          chassis: gatewaysOf(own, spec, here),
          externalPorts: externalPortsOf(own, spec, here.member, external),
          transits: links.map((link) => this.transits.current(own, link)),
        });
      },
    });
    return [...unaddressed.slice(0, 1).map((nic) => ({ fault: noAddressFor(nic) })), ...failures];
  }

  /** @throws Fault if a NIC would lose its address, or a row clashes with a foreign one */
  private check(proposed: NetworkSpec, stored: StoredNetwork): void {
    const [own, nics] = [this.northbound.rowsOf(proposed.id), stored.nics()];
    const ports = new NetworkPorts(own, proposed.config, nics);
    const { unaddressed } = new NetworkPorts(own, stored.spec()?.config ?? {}, nics);
    const [lost] = ports.unaddressed.slice(unaddressed.length);
    if (lost !== undefined) throw noAddressFor(lost);
    const rows = networkRows(this.networkOf(proposed, ports.portsOf(nics, proposed)));
    own.transaction([...changesOf(own, rows), ...surplusOfNetwork(own, rows)]);
  }

  private async storeAddresses(id: number, stored: StoredNetwork): Promise<void> {
    await stored.catchUp();
    await stored.storeAddresses((config, nics) => new NetworkPorts(this.northbound.rowsOf(id), config, nics).unstored);
  }

  async remove(network: Pick<NetworkSpec, 'id' | 'name'>): Promise<void> {
    await this.northbound.remove(network.id);
    await this.connectExternal(network, []);
    this.transits.forget(network.id);
    await this.dropUplinks();
  }

  /** The rules are on port groups, so no NIC has to be read. */
  async applyAcls(given: NetworkSpec): Promise<boolean> {
    const stored = this.stored(given, []);
    let isThere = false;
    await this.northbound.changeAcls(given.id, {
      prepare: () => stored.catchUp(),
      rows: (own) => {
        isThere = own.anchor !== undefined;
        const network = this.networkOf(stored.spec() ?? given, []);
        const held = network.acls.filter(({ id }) => referredRows(own.get('Port_Group', own.names.aclGroup(id))?.['ports']).length > 0);
        return ruleRows(
          network,
          held.map(({ name }) => name),
        );
      },
    });
    return isThere;
  }

  /** Withdraws this member as a gateway of the network. A different member takes over. */
  async stop(network: Pick<NetworkSpec, 'id' | 'name'>): Promise<void> {
    await this.connectExternal(network, []);
    await this.northbound.changeRows(network.id, (own) => {
      const others = [...chassisOf(own).keys()].filter((member) => member !== this.options.memberId());
      const refs = { ha_chassis: others.map((member) => rowName('HA_Chassis', own.names.row('chassis', member))) };
      return [{ table: 'HA_Chassis_Group', key: own.names.chassisGroup, columns: {}, refs, isPart: true }];
    });
  }

  async rename(): Promise<void> {
    // The rows are named by the network's ID, so nothing changes.
  }

  /** For a NIC that is about to be committed. Changes nothing. @throws Fault if its port could not be written now */
  async admit(spec: NetworkSpec, nic: NicReservation): Promise<void> {
    await this.northbound.use();
    const own = this.northbound.rowsOf(spec.id);
    own.requireNotForeign();
    const name = portName(spec.id, nic);
    const known = this.stored(spec, []).nics();
    const at = known.findIndex((other) => portName(spec.id, other) === name);
    const ports = new NetworkPorts(own, spec.config, at < 0 ? [...known, nic] : known.with(at, nic));
    const [port] = ports.portsOf([nic], spec);
    if (port === undefined) throw noAddressFor(nic);
    own.transaction(changesOf(own, singlePortRows(this.networkOf(spec, [port]), port)));
  }

  /** Writes the port of a committed NIC, as the database has it. */
  async reserve(given: NetworkSpec, nic: NicReservation): Promise<ReservedAddresses> {
    const [stored, name] = [this.stored(given, [nic]), portName(given.id, nic)];
    let needsAll = false;
    await this.northbound.changePort(given.id, name, {
      prepare: () => this.storeAddresses(given.id, stored),
      rows: (own) => {
        const [spec, nics] = [stored.spec(), stored.nics()];
        const found = nics.find((one) => portName(given.id, one) === name);
        if (spec === undefined || found === undefined) return [];
        const ports = new NetworkPorts(own, spec.config, nics);
        if (ports.unstored.has(found)) return undefined;
        const [port] = ports.portsOf([found], spec);
        if (port === undefined) throw noAddressFor(found);
        const others = ports.present.filter((other) => other.name !== name);
        // The northbound database was lost, or a fixed address was taken from a different NIC.
        needsAll =
          own.anchor === undefined || others.some(({ ipv4, ipv6 }) => (ipv4 && ipv4 === port.ipv4) || (ipv6 && ipv6 === port.ipv6));
        const network = this.networkOf(spec, [port]);
        return [...singlePortRows(network, port), ...probeRows(network, own.names, [port, ...others])];
      },
    });
    // Failures of other NICs and of links do not concern this NIC. The next comparison of the network reports them.
    if (needsAll) await this.apply(given, stored, await this.externalOf(given));
    const reserved = addressesOf(this.northbound.rowsOf(given.id).get('Logical_Switch_Port', name) ?? {});
    const addresses = (['ipv4', 'ipv6'] as const).flatMap((family) => (isTrue(given.config[`${family}.l3only`]) && reserved[family]) || []);
    if (addresses.length > 0) {
      const southbound = { ...this.options.northbound(), addresses: (await this.openVSwitch.chassis()).southbound };
      await forgetFormerOwners(southbound, ovnNames(given.id).routerInsidePort, { hwaddr: nic.hwaddr, addresses });
    }
    return reserved;
  }

  /** Removes the port of a NIC, unless the database still has the NIC. */
  async release(given: NetworkSpec, nic: NicRelease): Promise<void> {
    const [stored, name] = [this.stored(given, []), portName(given.id, nic)];
    try {
      await this.northbound.removePort(given.id, name, {
        prepare: () => stored.catchUp(),
        isGone: () => !stored.nics().some((one) => portName(given.id, one) === name),
      });
    } catch (error) {
      // An instance can be deleted while OVN is unreachable. The next repair of the network removes its port.
      if (!(error instanceof Fault) || error.kind !== 'unavailable') throw error;
      this.options.onForeignChange?.();
    }
  }

  async leases(spec: NetworkSpec, known: readonly (KnownNic & Partial<NicReservation>)[], location: string): Promise<NetworkLease[]> {
    await this.northbound.use();
    const gateways = subnetsOf(spec.config).map(({ address }) => ({
      ...{ hostname: `${spec.name}.gw`, hwaddr: '', address, type: 'gateway', location: '' },
    }));
    const own = this.northbound.rowsOf(spec.id);
    const leases = known.flatMap((nic) => {
      const port = addressesOf(own.get('Logical_Switch_Port', portName(spec.id, { instanceKey: '', device: '', ...nic })) ?? {});
      return [port.ipv4, port.ipv6].flatMap((address) => {
        if (address === undefined) return [];
        const type = address === nic.ipv4 || address === nic.ipv6 ? 'static' : 'dynamic';
        return [{ hostname: nic.hostname, hwaddr: nic.hwaddr.toLowerCase(), address, type, location: nic.location ?? location }];
      });
    });
    return [...gateways, ...leases];
  }

  async state({ id, config }: Pick<NetworkSpec, 'id' | 'name' | 'config'>): Promise<NetworkState> {
    const names = ovnNames(id);
    const subnets = subnetsOf(config);
    const isConnected = config['network'] !== 'none';
    return {
      addresses: subnets.map(({ family, gateway, address }) => ({
        ...{ family: family === 4 ? 'inet' : 'inet6', address, netmask: String(gateway.prefix), scope: 'link' },
      })),
      counters: null,
      hwaddr: subnets.length === 0 ? '' : this.routerMac(id, config),
      mtu: Number(config['bridge.mtu'] || '1500'),
      ...{ state: 'up', type: 'broadcast', bond: null, bridge: null, vlan: null },
      ovn: {
        chassis: isConnected ? await this.activeHost(names.routerOutsidePort) : '',
        logical_router: subnets.length === 0 ? '' : names.router,
        logical_switch: names.insideSwitch,
        uplink_ipv4: config['volatile.network.ipv4.address'] ?? '',
        uplink_ipv6: config['volatile.network.ipv6.address'] ?? '',
      },
    };
  }

  /** The results of OVN's latest health checks of a load balancer's backends. */
  async backendHealth(balancer: OvnLoadBalancer): Promise<NetworkLoadBalancerState['backend_health']> {
    if (!isTrue(balancer.config['healthcheck'])) return {};
    const { southbound } = await this.openVSwitch.chassis();
    const monitors = await withOvsdb({ ...this.options.northbound(), addresses: southbound }, async (connection) => {
      const [result] = await connection.transact('OVN_Southbound', [{ op: 'select', table: 'Service_Monitor', where: [] }]);
      return result?.rows ?? [];
    });
    return healthOf(balancer, monitors);
  }

  /**
   * Removes our networks that the cluster's database no longer has, and links to uplinks that no network uses.
   * @param storedIds Reads the IDs of the networks, with all changes that were committed before the call.
   * @throws Fault if OVN or the database does not answer. A failure of one network is returned.
   */
  async sweep(storedIds: () => Promise<readonly number[]>): Promise<{ readonly removed: number[]; readonly failures: Fault[] }> {
    await this.northbound.use();
    // In this order: a network is committed before its rows are written.
    const present = this.northbound.networks();
    const known = new Set(await storedIds());
    const removed: number[] = [];
    const failures: Fault[] = [];
    for (const id of present.filter((one) => !known.has(one)))
      await this.northbound.remove(id).then(
        () => removed.push(id),
        (error: unknown) => failures.push(faultFrom(`Failed to remove the rows of deleted network ${id}`, error)),
      );
    await this.dropUplinks().catch((error: unknown) => failures.push(faultFrom('Failed to remove unused links to uplinks', error)));
    return { removed, failures };
  }

  close(): void {
    this.transits.close();
    this.activeChassis.close();
    this.northbound.close();
  }

  private get openVSwitch(): OpenVSwitch {
    return new OpenVSwitch(this.options.openVSwitch());
  }

  private get bridgeOwner(): BridgeOwner {
    return { cluster: this.options.owner(), daemon: this.options.varDir ?? this.options.owner() };
  }

  private stored(spec: NetworkSpec, nics: readonly NicReservation[]): StoredNetwork {
    return this.options.stored?.(spec.id) ?? givenNetwork(spec, nics);
  }

  private async connectExternal({ id, name }: Pick<NetworkSpec, 'id' | 'name'>, wanted: readonly ExternalInterface[]): Promise<void> {
    // The interfaces with this prefix are those of the other owner.
    if (this.northbound.rowsOf(id).isForeign) return;
    const prefix = ovnNames(id).externalPorts(this.options.memberId());
    const missing = await connectExternal(this.openVSwitch, { bridge: this.options.integrationBridge(), prefix, wanted });
    for (const link of missing) this.options.warn?.(`Skipping attaching missing external interface ${link} to ${name}`);
  }

  /** This member's external interfaces of a network. Only the gateway has the tunnels, because two members with them would form a loop. */
  private async externalOf({ id, name, config }: NetworkSpec): Promise<ExternalInterface[]> {
    const listed = externalInterfacesOf(config['bridge.external_interfaces']);
    if (!hasTunnels(config)) return listed;
    const own = await this.openVSwitch.chassis();
    const active = await this.activeChassis.of({ ...this.options.northbound(), addresses: own.southbound }, ovnNames(id).routerOutsidePort);
    return active === own.name ? [...listed, ...(await tunnelInterfaces(name, canonicalConfig(config)))] : listed;
  }

  private networkOf({ id, config: given, forwards = [], overlay }: NetworkSpec, ports: readonly OvnPort[]): OvnNetwork {
    const config = canonicalConfig(given);
    return {
      ...{ id, config, forwards, ports, hwaddr: this.routerMac(id, config) },
      uplink: overlay?.uplink && { ...overlay.uplink, config: canonicalConfig(overlay.uplink.config) },
      acls: overlay?.acls ?? [],
      loadBalancers: overlay?.loadBalancers ?? [],
      peers: overlay?.peers ?? [],
      ...{ externalPorts: [], transits: [], chassis: [] },
    };
  }

  private async dropUplinks(): Promise<void> {
    const used = this.northbound.uplinks();
    await disconnectUplinks(this.openVSwitch, this.bridgeOwner, (uplink) => used.has(uplink));
  }

  private routerMac(id: number, config: Config): string {
    return routerMac(this.options.macSeed(), id, config, this.options.macPattern?.(id));
  }

  /** The host name of the network's gateway. Empty while there is none. */
  private async activeHost(port: string): Promise<string> {
    const { southbound } = await this.openVSwitch.chassis();
    return withOvsdb({ ...this.options.northbound(), addresses: southbound }, async (connection) => {
      const where = [['logical_port', '==', `cr-${port}`]];
      const [binding] = await connection.transact('OVN_Southbound', [{ op: 'select', table: 'Port_Binding', where, columns: ['chassis'] }]);
      const [chassis] = referredRows(binding?.rows?.[0]?.['chassis']);
      if (chassis === undefined) return '';
      const [host] = await connection.transact('OVN_Southbound', [
        { op: 'select', table: 'Chassis', where: [['_uuid', '==', ['uuid', chassis]]], columns: ['hostname'] },
      ]);
      return String(host?.rows?.[0]?.['hostname'] ?? '');
    });
  }
}
