import { Inject, Injectable } from '@nestjs/common';
import { Fault, invalid } from '@incus/base/fault.js';
import type { NetworksPost } from '@incus/api/networks/network.js';
import { checkNetworkHostAccess } from '@incus/api/projects/project-host-access.js';
import { requireShortLists } from '@incus/api/values/list-limits.js';
import type { Store } from '@incus/db/store/store.js';
import { capabilitiesOf, defaultNetworkType } from '@incus/drivers/network/registry.js';
import { type Caller, DEFAULT_PROJECT } from '../../core/access/caller.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { StoreOf } from '../../core/store.port.js';
import { networkAllowed, type NetworkScope, scopeOf } from '../core/network-access.js';
import { networkEvent } from '../core/network-events.js';
import { type NetworkDrivers, NetworkDriversOf, networkDriver } from '../network-drivers.port.js';
import { ClusteredNetworks } from './clustered-networks.service.js';
import type { NewNetworkRequest } from './new-network-request.js';
import { StandaloneNetworks } from './standalone-networks.service.js';
import type { Tables } from '@incus/db/store/rehearsal.js';
import { setNetworkMemberState, setNetworkState } from '@incus/db/repositories/networks/networks.repository.js';
import { listServers } from '@incus/db/repositories/cluster/nodes.repository.js';
import { networkRules } from '@incus/drivers/network/registry.js';
import { restrictedBy } from '@incus/api/projects/project-remedies.js';

/** Checks a request to create a network, and passes it to the steps for a single server or for a cluster. */
@Injectable()
export class NetworkCreateService {
  constructor(
    @StoreOf private readonly store: Store,
    @NetworkDriversOf private readonly drivers: NetworkDrivers,
    @Inject(StandaloneNetworks) private readonly standalone: StandaloneNetworks,
    @Inject(ClusteredNetworks) private readonly clustered: ClusteredNetworks,
    @PeersOf private readonly peers: Peers,
  ) {}

  /** @param target A member's name to only define the network there, or empty to create it on all members. */
  async create(caller: Caller, post: NetworksPost, target = ''): Promise<{ readonly project: string }> {
    const scope = await this.store.read((view) => scopeOf(view, caller.project, 'networks'));
    const request = this.check(caller, scope, post);
    if (target !== '') await this.clustered.define(target, request);
    else if (await this.store.read((view) => this.clustered.concerns(view, scope.owner, post))) await this.clustered.create(request);
    else await this.standalone.create(request);
    return { project: scope.owner };
  }

  async rehearse(rehearsal: Tables, caller: Caller, post: NetworksPost): Promise<void> {
    const scope = rehearsal.readNow((view) => scopeOf(view, caller.project, 'networks'));
    const request = this.check(caller, scope, post);
    const id = rehearsal.readNow((view) => this.clustered.concerns(view, scope.owner, post))
      ? (await this.clustered.insertRows(rehearsal, request)).id
      : await this.standalone.insertRows(rehearsal, request);
    await rehearsal.transaction(async (tx) => {
      for (const { name } of listServers(tx)) await setNetworkMemberState(tx, name, id, 'created');
      await setNetworkState(tx, id, 'created');
    });
  }

  /** The checks are in Incus' order, because clients see only the first error. @throws Fault */
  private check(caller: Caller, { owner, requested }: NetworkScope, post: NetworksPost): NewNetworkRequest {
    const configs = [post.config, ...Object.values(post.x_member_config ?? {})];
    requireShortLists(configs);
    if (post.name === '') throw invalid('No name provided');
    if (post.name === 'none') throw invalid("Network name 'none' is not valid");
    if (!networkAllowed(requested, post.name, post))
      throw new Fault('forbidden', 'Network not allowed in project', restrictedBy(caller.project, ['restricted.networks.access'], 'name'));
    const type = post.type || defaultNetworkType(owner === DEFAULT_PROJECT, requested.config);
    const driver = networkDriver(this.drivers, type);
    driver.checkName(post.name);
    if (owner !== DEFAULT_PROJECT && !capabilitiesOf({ type }).allowedInProjects)
      throw invalid('Network type does not support non-default projects');
    for (const config of configs) checkNetworkHostAccess(requested, networkRules(type), config, {});
    for (const config of configs) this.peers.gate.requireSettings({}, config);
    const event = networkEvent(caller, { action: 'network-created', path: ['networks', post.name], project: owner });
    return { driver, type, project: owner, post, event };
  }
}
