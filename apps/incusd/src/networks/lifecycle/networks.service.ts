import { Inject, Injectable } from '@nestjs/common';
import { conflict, Fault, invalid, notFound } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { Undo } from '@incus/base/undo.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { Network, NetworkPut, NetworksPost, NetworkState } from '@incus/api/networks/network.js';
import {
  deleteNetwork,
  findNetwork,
  getNetwork,
  insertNetwork,
  listNetworks,
  type NetworkRecord,
  type NetworkType,
  networkSubnets,
  renameNetwork,
  setNetworkMemberState,
  updateNetwork,
} from '@incus/db/repositories/networks.repository.js';
import { listNetworkPeers } from '@incus/db/repositories/network-peers.repository.js';
import { getProject } from '@incus/db/repositories/projects.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { hostInterfaceType } from '@incus/drivers/network/links/host-interfaces.js';
import type { NetworkDriver } from '@incus/drivers/network/driver.js';
import { interfaceState } from '@incus/drivers/network/links/interface-state.js';
import { parentInterface } from '@incus/drivers/network/parent/parent.driver.js';
import { requireShortLists } from '@incus/api/values/list-limits.js';
import { type Caller, DEFAULT_PROJECT } from '../../access/caller.js';
import { may } from '../../access/authorizer.js';
import { listed } from '../../access/rights.js';
import { demandNetworkReferences } from '../../access/referenced-objects.js';
import { type ThisMember, ThisMemberOf } from '../../member/this-member.js';
import { networkEvent } from '../core/network-events.js';
import { type MemberName, MemberNameOf } from '../../member/member-name.js';
import { StoreOf } from '../../store.port.js';
import { namedAcls } from '../rules/named-acls.js';
import { requireNotNamedByAcls } from '../rules/peer-subjects.js';
import { loadNetwork, networkAllowed, type NetworkScope, scopeOf } from '../core/network-access.js';
import { ClusteredNetworks, keptNetworkConfig, type NewClusteredNetwork, sharedNetworkKeys } from './clustered-networks.service.js';
import { NetworkAvailability } from '../state/network-availability.js';
import { type NetworkDrivers, NetworkDriversOf, networkDriver } from '../network-drivers.port.js';
import { NETWORK_STATUS, renderInterface, renderNetwork } from '../listing/network-render.js';
import { NetworkMaker } from '../reconcile/network-maker.js';
import { NetworksHere } from '../state/networks-here.js';
import { NetworkTurns } from '../state/network-turns.js';
import { NetworkUsers } from '../listing/network-users.js';
import { requireFreeParent } from './parent-use.js';
import { OverlayNetworks } from '../ovn/overlay-networks.js';
import { UnmanagedInterfaces } from '../listing/unmanaged-interfaces.js';
import { requireZones } from '../zones/zones-of-network.js';
import { checkNetworkHostAccess } from '@incus/api/projects/project-host-access.js';

/** Managed networks, and the host's own interfaces as far as the contract shows them. */
@Injectable()
export class NetworksService {
  constructor(
    @StoreOf private readonly store: Store,
    @NetworkDriversOf private readonly drivers: NetworkDrivers,
    @MemberNameOf private readonly member: MemberName,
    @Inject(NetworkTurns) private readonly turns: NetworkTurns,
    @Inject(NetworkAvailability) private readonly availability: NetworkAvailability,
    @Inject(NetworksHere) private readonly here: NetworksHere,
    @Inject(NetworkMaker) private readonly maker: NetworkMaker,
    @Inject(ClusteredNetworks) private readonly clustered: ClusteredNetworks,
    @Inject(OverlayNetworks) private readonly overlays: OverlayNetworks,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(UnmanagedInterfaces) private readonly interfaces: UnmanagedInterfaces,
  ) {}

  /** Names only: no interface is looked at closely and nobody's use of them is searched for. */
  async names(caller: Caller): Promise<string[]> {
    const { scope, networks } = await this.store.read((view) => this.managed(view, caller));
    const names = networks.map((network) => network.name);
    if (scope.owner === DEFAULT_PROJECT) names.push(...(await this.unmanagedNames(networks)).map(({ name }) => name));
    return names.filter((name) => networkAllowed(scope.requested, name, true));
  }

  async list(caller: Caller): Promise<Network[]> {
    const { scope, networks, users } = await this.store.read((view) => ({
      ...this.managed(view, caller),
      users: new NetworkUsers(view, listNetworks(view, this.member(), undefined), caller),
    }));
    const shown = networks
      .filter((network) => networkAllowed(scope.requested, network.name, true))
      .map((network) => this.render(caller, network, users));
    if (scope.owner !== DEFAULT_PROJECT) return shown;
    for (const { name, type } of await this.unmanagedNames(networks)) {
      if (networkAllowed(scope.requested, name, false)) shown.push(renderUnmanaged(name, type, users));
    }
    return shown;
  }

  /** @param target Whose part of it is meant; empty: the network as a whole. @throws Fault `not-found` */
  async get(caller: Caller, name: string, target = ''): Promise<Network> {
    // Host ends of veth pairs belong to instances, whatever they are called.
    if (name.startsWith('veth')) throw notFound('Network not found');
    const { scope, network, users } = await this.store.read((view) => {
      const found = scopeOf(view, caller.project, 'networks');
      return {
        scope: found,
        network: findNetwork(view, this.member(), found.owner, name),
        users: new NetworkUsers(view, listNetworks(view, this.member(), undefined), caller),
      };
    });
    if (!networkAllowed(scope.requested, name, network !== undefined)) throw notFound('Network not found');
    if (network !== undefined) return this.render(caller, network, users, target);
    const type = scope.owner === DEFAULT_PROJECT ? await this.interfaces.typeOf(name) : undefined;
    if (type === undefined) throw notFound('Network not found');
    return renderUnmanaged(name, type, users);
  }

  /** One member's share of a network, or a whole network: on this server, or on all members. */
  async create(caller: Caller, post: NetworksPost, target = ''): Promise<{ readonly project: string }> {
    const scope = await this.store.read((view) => scopeOf(view, caller.project, 'networks'));
    requireShortLists([post.config, ...Object.values(post.x_member_config ?? {})]);
    const { driver, type } = this.checkNew(scope, post);
    const event = networkEvent(caller, { action: 'network-created', path: ['networks', post.name], project: scope.owner });
    const shared = { driver, type, project: scope.owner, post, event };
    if (target !== '') await this.clustered.define(target, shared);
    else if (await this.store.read((view) => this.clustered.concerns(view, scope.owner, post))) await this.clustered.create(shared);
    else await this.createHere(scope, shared);
    return { project: scope.owner };
  }

  private async createHere(scope: NetworkScope, { driver, type, post, event }: NewClusteredNetwork): Promise<void> {
    await this.turns.take(async () => {
      const { taken, project } = await this.store.read((view) => ({
        taken: this.checkFree(view, scope, post.name),
        project: getProject(view, scope.owner),
      }));
      const config = withoutEmpty(await driver.fill(post.name, post.config, taken));
      driver.validate(post.name, config);
      driver.validateAddresses(post.name, config);
      await Undo.run(async (undo) => {
        const id = await this.store.transaction(async (tx) => {
          this.checkFree(tx, scope, post.name);
          namedAcls(tx, scope.owner, config['security.acls'], type);
          requireZones(tx, config);
          requireFreeParent(tx, this.member(), { name: post.name, project: scope.owner, type, config });
          const wanted = { projectId: project.id, name: post.name, description: post.description, type, config };
          const inserted = await insertNetwork(tx, this.member(), wanted);
          await this.overlays.settle(tx, inserted);
          return inserted;
        });
        undo.add('delete the network row', () => this.store.transaction((tx) => deleteNetwork(tx, id)));
        undo.add('clear the network state of this member', () => this.here.forget(id));
        await this.maker.make(this.store.readNow((view) => getNetwork(view, this.member(), scope.owner, post.name)));
        undo.add('remove the network from this host', () => driver.remove({ id, name: post.name }));
        await this.store.transaction(async (tx) => {
          await setNetworkMemberState(tx, this.member(), id, 'created');
          tx.emit(event);
        });
      });
    });
  }

  /** @param change Computes the new content from the current one, and may refuse (ETag). */
  async update(caller: Caller, name: string, change: (current: Network) => NetworkPut, target = ''): Promise<void> {
    const baseRevision = this.store.revision;
    await this.turns.take(async () => {
      const { network, shown, taken } = await this.store.read((view) => {
        const found = this.load(view, caller, name);
        return { network: found, shown: this.renderBare(found, target), taken: networkSubnets(view) };
      });
      if (target === '' && network.state !== 'created') throw invalid('Cannot update network global config when not in created state');
      const asked = change(shown);
      const put = this.thisMember.isClustered ? { ...asked, config: keptNetworkConfig(network, asked.config, target) } : asked;
      const driver = networkDriver(this.drivers, network.type);
      requireShortLists([put.config], [network.config]);
      checkNetworkHostAccess(await this.store.read((view) => getProject(view, caller.project)), put.config, network.config);
      driver.validate(name, put.config);
      this.store.readNow((view) => demandNetworkReferences(view, caller, network.project, put.config, network.config));
      const others = taken.filter((subnet) => !Object.values(network.config).includes(subnet));
      const asWanted = withoutEmpty(await driver.resolveAuto(name, put.config, others));
      const config = await this.store.read((view) => this.overlays.settled(view, { ...network, config: asWanted }));
      if (network.type === 'physical' && parentInterface(config) !== parentInterface(network.config))
        await this.store.read((view) => {
          if (this.isUsed(view, network)) throw invalid('Cannot update network parent interface when in use');
          requireFreeParent(view, this.member(), { ...network, config });
        });
      driver.validateAddresses(name, config, network.config);
      await this.store.read((view) => {
        namedAcls(view, network.project, config['security.acls'], network.type);
        requireZones(view, config);
      });
      const needsHost = this.needsHost(network, config);
      await Undo.run(async (undo) => {
        if (needsHost) {
          undo.add('restore the network', () => this.maker.make(network));
          await this.maker.make({ ...network, config });
        }
        if (this.isUp(network)) this.here.note({ ...network, config });
        await this.store.transaction(async (tx) => {
          namedAcls(tx, network.project, config['security.acls'], network.type);
          requireZones(tx, config);
          change(this.renderBare(this.load(tx, caller, name), target));
          await updateNetwork(tx, this.member(), network.id, { description: put.description, config });
          if (this.isUp(network)) await setNetworkMemberState(tx, this.member(), network.id, 'created');
          tx.emit(networkEvent(caller, { action: 'network-updated', path: ['networks', name], project: network.project }));
        });
      });
      // OVN gets committed state only: before the commit its driver has just checked the configuration.
      if (needsHost && network.type === 'ovn') await this.maker.make(this.store.readNow((view) => this.load(view, caller, name)));
      this.availability.setAvailable(network.id);
    });
    await this.clustered.confirm(caller, { baseRevision });
  }

  async rename(caller: Caller, name: string, newName: string): Promise<{ readonly project: string }> {
    return this.turns.take(async () => {
      const { network, used, isTaken } = await this.store.read((view) => {
        const found = this.load(view, caller, name);
        return {
          network: found,
          used: this.isUsed(view, found),
          isTaken: findNetwork(view, this.member(), found.project, newName) !== undefined,
        };
      });
      if (this.thisMember.isClustered) throw invalid('Renaming clustered network not supported');
      if (network.state !== 'created') throw invalid('Cannot rename network when not in created state');
      if (newName === '') throw invalid('New network name not provided');
      const driver = networkDriver(this.drivers, network.type);
      driver.checkName(newName);
      if (used) throw invalid('Network is currently in use');
      if (isTaken) throw conflict(`Network ${quote(newName)} already exists`);
      if (network.type === 'bridge' && (await hostInterfaceType(newName)) !== undefined)
        throw new Fault('internal', `Network interface ${quote(newName)} already exists`);
      await Undo.run(async (undo) => {
        let isMoved = false;
        undo.add('restore the network', async () => {
          if (isMoved) await driver.rename({ id: network.id, name: newName }, name);
          await this.maker.make(network);
        });
        await driver.rename(network, newName);
        isMoved = true;
        await this.maker.make({ ...network, name: newName });
        await this.store.transaction(async (tx) => {
          const now = this.load(tx, caller, name);
          if (this.isUsed(tx, now)) throw invalid('Network is currently in use');
          requireNotNamedByAcls(tx, now);
          await renameNetwork(tx, now.id, newName);
          const path = ['networks', newName];
          tx.emit(networkEvent(caller, { action: 'network-renamed', path, project: now.project, context: { old_name: name } }));
        });
      });
      this.availability.setAvailable(network.id);
      return { project: network.project };
    });
  }

  async remove(caller: Caller, name: string): Promise<void> {
    const baseRevision = this.store.revision;
    await this.turns.take(async () => {
      const { network, used } = await this.store.read((view) => {
        const found = this.load(view, caller, name);
        return { network: found, used: this.isUsed(view, found) };
      });
      if (used) throw invalid('The network is currently in use');
      this.store.readNow((view) => requireNotNamedByAcls(view, network));
      const driver = networkDriver(this.drivers, network.type);
      await Undo.run(async (undo) => {
        if (this.isUp(network)) undo.add('restore the network', () => this.maker.make(network));
        // What was only defined may be somebody else's on this host.
        if (this.isUp(network)) await driver.remove(network);
        this.here.forget(network.id);
        await this.store.transaction(async (tx) => {
          const now = this.load(tx, caller, name);
          // An instance may have taken the network meanwhile.
          if (this.isUsed(tx, now)) throw invalid('The network is currently in use');
          requireNotNamedByAcls(tx, now);
          await deleteNetwork(tx, now.id);
          tx.emit(networkEvent(caller, { action: 'network-deleted', path: ['networks', name], project: now.project }));
        });
      });
      this.availability.setAvailable(network.id);
    });
    await this.clustered.confirm(caller, { baseRevision, isRemoval: true });
  }

  /** Of a managed network. @throws Fault `not-found` */
  async typeOf(caller: Caller, name: string): Promise<NetworkType> {
    return (await this.store.read((view) => this.load(view, caller, name))).type;
  }

  /** Of any interface of the host, managed or not. @throws Fault `not-found` */
  async state(caller: Caller, name: string): Promise<NetworkState> {
    const { scope, network } = await this.store.read((view) => {
      const found = scopeOf(view, caller.project, 'networks');
      return { scope: found, network: findNetwork(view, this.member(), found.owner, name) };
    });
    if (!networkAllowed(scope.requested, name, network !== undefined)) throw notFound('Network not found');
    return network === undefined ? interfaceState(name) : networkDriver(this.drivers, network.type).state(network);
  }

  /** @throws Fault as the contract orders them: the first complaint is what clients see. */
  private checkNew(scope: NetworkScope, post: NetworksPost): { readonly driver: NetworkDriver; readonly type: NetworkType } {
    if (post.name === '') throw invalid('No name provided');
    if (post.name === 'none') throw invalid("Network name 'none' is not valid");
    if (!networkAllowed(scope.requested, post.name, true)) throw new Fault('forbidden', 'Network not allowed in project');
    // Projects with networks of their own can only have networks that overlay those of the default project.
    const type = post.type === '' ? (scope.owner === DEFAULT_PROJECT ? 'bridge' : 'ovn') : post.type;
    const driver = networkDriver(this.drivers, type);
    driver.checkName(post.name);
    if (scope.owner !== DEFAULT_PROJECT && type !== 'ovn') throw invalid('Network type does not support non-default projects');
    for (const config of [post.config, ...Object.values(post.x_member_config ?? {})]) checkNetworkHostAccess(scope.requested, config, {});
    return { driver, type: type as NetworkType };
  }

  /** @returns the subnets that are taken. @throws Fault `conflict` */
  private checkFree(view: View, scope: NetworkScope, name: string): string[] {
    if (findNetwork(view, this.member(), scope.owner, name) !== undefined) throw conflict(`Network ${quote(name)} already exists`);
    return networkSubnets(view);
  }

  private managed(view: View, caller: Caller): { readonly scope: NetworkScope; readonly networks: NetworkRecord[] } {
    const scope = scopeOf(view, caller.project, 'networks');
    const isSeen = listed(view, caller, 'networks');
    const networks = listNetworks(view, this.member(), caller.allProjects ? undefined : scope.owner);
    return { scope, networks: networks.filter(({ project, name }) => isSeen(project, name)) };
  }

  private async unmanagedNames(managed: readonly NetworkRecord[]): Promise<{ readonly name: string; readonly type: string }[]> {
    const known = new Set(managed.filter((network) => network.project === DEFAULT_PROJECT).map((network) => network.name));
    return (await this.interfaces.list()).filter(({ name }) => !known.has(name));
  }

  /** A managed network for a change of it. @throws Fault `not-found` */
  private load(view: View, caller: Caller, name: string): NetworkRecord {
    return loadNetwork(view, this.member(), caller, name);
  }

  private isUsed(view: View, network: NetworkRecord): boolean {
    const users = new NetworkUsers(view, listNetworks(view, this.member(), undefined));
    // Others know the place of a network on a transit switch, which has its name.
    const isShared = listNetworkPeers(view, network.id).some(({ targetIntegration }) => targetIntegration !== '');
    return isShared || users.of(network.project, network.name, network.type).length > 0;
  }

  /** Configurations may hold secrets, such as passwords of BGP: only callers who may change the network get them. */
  private render(caller: Caller, network: NetworkRecord, users: NetworkUsers, target = ''): Network {
    const { id, project, name, type } = network;
    const usedBy = users.of(project, name, type);
    const available = this.availability.isAvailable(id);
    const shown = this.part(network, renderNetwork(network, { member: this.member(), available, usedBy }), target);
    return may(caller, 'can_edit', { type: 'network', project, name }) ? shown : { ...shown, config: {} };
  }

  /** For ETags and merges, which do not look at who uses it. */
  private renderBare(network: NetworkRecord, target = ''): Network {
    return this.part(network, renderNetwork(network, { member: this.member(), available: true, usedBy: [] }), target);
  }

  /** In a cluster a network is shown as a whole, without what differs from member to member, or as it is on one of them. */
  private part(network: NetworkRecord, shown: Network, target: string): Network {
    if (!this.thisMember.isClustered || target !== '') return shown;
    return { ...shown, config: sharedNetworkKeys(shown.config), status: NETWORK_STATUS[network.state] };
  }

  /** False for a network defined for this member and not made yet: its changes are for the database only. */
  private isUp(network: NetworkRecord): boolean {
    return network.members.some((member) => member.name === this.member() && member.state !== 'pending');
  }

  private needsHost(network: NetworkRecord, config: ConfigMap): boolean {
    if (!this.isUp(network)) return false;
    if (!this.availability.isAvailable(network.id)) return true;
    const keys = new Set([...Object.keys(network.config), ...Object.keys(config)]);
    return [...keys].some((key) => !key.startsWith('user.') && network.config[key] !== config[key]);
  }
}

const withoutEmpty = (config: ConfigMap): Record<string, string> =>
  Object.fromEntries(Object.entries(config).filter(([, value]) => value !== ''));

/** The contract does not look for users of the loopback interface. */
const renderUnmanaged = (name: string, type: string, users: NetworkUsers): Network =>
  renderInterface(name, type, type === 'loopback' ? [] : users.of(DEFAULT_PROJECT, name, type));
