import { Inject, Injectable } from '@nestjs/common';
import { notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { Network, NetworkState } from '@incus/api/networks/network.js';
import { listInstanceIds } from '@incus/db/repositories/instances/instances.repository.js';
import {
  findNetwork,
  listInstanceIdsNaming,
  listNetworks,
  type NetworkRecord,
} from '@incus/db/repositories/networks/networks.repository.js';
import { effectiveProjectOf, listProjects } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { HostInterface } from '@incus/drivers/network/links/host-interfaces.js';
import { interfaceState } from '@incus/drivers/network/links/interface-state.js';
import { authorizerOf, may } from '../../core/access/authorizer.js';
import { type Caller, DEFAULT_PROJECT } from '../../core/access/caller.js';
import { listed, sees } from '../../core/access/rights.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { inTurns } from '../../core/sliced-read.js';
import { StoreOf } from '../../core/store.port.js';
import { isNetworkShown, networkAllowed, type NetworkScope, scopeOf } from '../core/network-access.js';
import { type NetworkDrivers, NetworkDriversOf, networkDriver } from '../network-drivers.port.js';
import { NetworkAvailability } from '../state/network-availability.js';
import { asWhole, renderInterface, renderNetwork } from './network-render.js';
import { NetworkUsers } from './network-users.js';
import { UnmanagedInterfaces } from './unmanaged-interfaces.js';

type Users = Pick<NetworkUsers, 'of' | 'ofInterface'>;

const NO_USERS: Users = { of: () => [], ofInterface: () => [] };

interface Listed {
  readonly networks: Readonly<Record<'shown' | 'ofDefault', readonly NetworkRecord[]>>;
  /** Undefined in a project with networks of its own. */
  readonly isInterfaceShown: ((name: string) => boolean) | undefined;
}

/** Applies the restrictions of the request's project. Over all projects, one of the caller's own must allow the network. */
function allowedTo(
  view: View,
  caller: Caller,
  { requested }: NetworkScope,
): (project: string, name: string, managed: NetworkRecord | undefined) => boolean {
  const { projects } = authorizerOf(caller);
  if (!caller.allProjects || projects === undefined) return (_project, name, managed) => networkAllowed(requested, name, managed);
  const own = listProjects(view).filter(({ name }) => projects.has(name));
  return (project, name, managed) =>
    (!projects.has(project) && sees(caller, 'network', project, name)) ||
    own.some((one) => effectiveProjectOf(one, 'networks') === project && networkAllowed(one, name, managed));
}

/** Shows managed networks and, in the default project, the host's own interfaces. */
@Injectable()
export class NetworkListingService {
  constructor(
    @StoreOf private readonly store: Store,
    @NetworkDriversOf private readonly drivers: NetworkDrivers,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(NetworkAvailability) private readonly availability: NetworkAvailability,
    @Inject(UnmanagedInterfaces) private readonly interfaces: UnmanagedInterfaces,
  ) {}

  /** Cheaper than {@link list}: it does not look for the users of each network. */
  async names(caller: Caller): Promise<string[]> {
    const { networks, isInterfaceShown } = await this.store.read((view) => this.managed(view, caller));
    return [...networks.shown, ...(await this.unmanaged(networks.ofDefault, isInterfaceShown))].map(({ name }) => name);
  }

  async list(caller: Caller, withUsers = true): Promise<Network[]> {
    const { networks, isInterfaceShown } = await this.store.read((view) => this.managed(view, caller));
    const users = withUsers ? await this.users(caller, (view) => listInstanceIds(view, undefined)) : NO_USERS;
    return [
      ...networks.shown.map((network) => this.render(caller, network, users)),
      ...(await this.unmanaged(networks.ofDefault, isInterfaceShown)).map(({ name, type }) => renderUnmanaged(name, type, users)),
    ];
  }

  /** @param target A member's name, or empty for the network as a whole. @throws Fault `not-found` */
  async get(caller: Caller, name: string, target = ''): Promise<Network> {
    // The host ends of veth pairs belong to instances and are never shown.
    if (name.startsWith('veth')) throw notFound('Network not found', coded('missing network'));
    const { scope, network } = await this.store.read((view) => this.find(view, caller, name));
    const users = await this.users(caller, (view) => listInstanceIdsNaming(view, name));
    if (network !== undefined) return this.render(caller, network, users, target);
    const type = scope.owner === DEFAULT_PROJECT ? await this.interfaces.typeOf(name) : undefined;
    if (type === undefined) throw notFound('Network not found', coded('missing network'));
    return renderUnmanaged(name, type, users);
  }

  /** The state of a managed network or of any interface of the host. @throws Fault `not-found` */
  async state(caller: Caller, name: string): Promise<NetworkState> {
    const { network } = await this.store.read((view) => this.find(view, caller, name));
    return network === undefined ? interfaceState(name) : networkDriver(this.drivers, network.type).state(network);
  }

  /** @throws Fault `not-found` if the caller's project may not use that name */
  private find(view: View, caller: Caller, name: string): { readonly scope: NetworkScope; readonly network: NetworkRecord | undefined } {
    const scope = scopeOf(view, caller.project, 'networks');
    const network = findNetwork(view, this.thisMember.name, scope.owner, name);
    if (!isNetworkShown(view, caller, scope, name, network)) throw notFound('Network not found', coded('missing network'));
    return { scope, network };
  }

  private managed(view: View, caller: Caller): Listed {
    const scope = scopeOf(view, caller.project, 'networks');
    const isSeen = listed(view, caller, 'networks');
    const isAllowed = allowedTo(view, caller, scope);
    const all = listNetworks(view, this.thisMember.name, caller.allProjects ? undefined : scope.owner);
    return {
      networks: {
        shown: all.filter((one) => isSeen(one.project, one.name) && isAllowed(one.project, one.name, one)),
        ofDefault: all.filter(({ project }) => project === DEFAULT_PROJECT),
      },
      isInterfaceShown: scope.owner === DEFAULT_PROJECT ? (name) => isAllowed(DEFAULT_PROJECT, name, undefined) : undefined,
    };
  }

  private async unmanaged(managed: readonly NetworkRecord[], isShown: Listed['isInterfaceShown']): Promise<HostInterface[]> {
    if (isShown === undefined) return [];
    const known = new Set(managed.map((network) => network.name));
    return (await this.interfaces.list()).filter(({ name }) => !known.has(name) && isShown(name));
  }

  private async users(caller: Caller, candidates: (view: View) => number[]): Promise<NetworkUsers> {
    const users = this.store.readNow((view) => new NetworkUsers(view, listNetworks(view, this.thisMember.name, undefined), caller));
    for await (const ids of inTurns(this.store.readNow(candidates))) this.store.readNow((view) => users.addInstances(view, ids));
    return users;
  }

  /** A configuration may hold secrets, such as BGP passwords, so only callers who may edit the network get it. */
  private render(caller: Caller, network: NetworkRecord, users: Users, target = ''): Network {
    const { id, project, name } = network;
    const available = this.availability.isAvailable(id);
    const here = renderNetwork(network, { member: this.thisMember.name, available, usedBy: users.of(network) });
    const shown = this.thisMember.isClustered && target === '' ? asWhole(network, here) : here;
    return may(caller, 'can_edit', { type: 'network', project, name }) ? shown : { ...shown, config: {} };
  }
}

/** Incus lists no users of the loopback interface. */
const renderUnmanaged = (name: string, type: string, users: Users): Network =>
  renderInterface(name, type, type === 'loopback' ? [] : users.ofInterface(name));
