import { parseEgressList } from '@incus/api/instances/egress-config.js';
import { grantsOf, isClosedProject } from '@incus/api/projects/project-reach.js';
import { listItems } from '@incus/api/values/go-text.js';
import { splitHostPort } from '@incus/base/host-port.js';
import { listNodes } from '@incus/db/repositories/cluster/nodes.repository.js';
import { networkAddresses, projectEgressLists } from '@incus/db/repositories/networks/egress.repository.js';
import { listProjects } from '@incus/db/repositories/projects/projects.repository.js';
import { serverConfigNow } from '@incus/db/repositories/server/server-config.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { ownIpv4Addresses } from '@incus/drivers/host/network/host-addresses.js';
import { hostSubnets } from '@incus/drivers/network/addresses/internal-addresses.js';
import { formatCidr, networkOf, parseSubnet } from '@incus/drivers/network/addresses/ip-address.js';
import type { EgressGuest } from '@incus/drivers/network/config/egress-spec.js';
import type { GatewaySettings } from '@incus/drivers/network/egress/gateway-state.js';
import type { Log } from '../../core/log.js';
import { aligned, Loop } from '../../core/loop.js';
import type { Peers } from '../../core/member/peers.js';
import { NamedInstances } from './named-instances.js';

/** A change in one of them can change the settings. */
export const SETTINGS_TABLES = ['config', 'nodes', 'projects_config', 'networks_config', 'networks_forwards', 'networks_load_balancers'];
const ADDRESSES_MS = 60_000;

/** Gathers the settings of the egress gateway from the database, this host and the other members. */
export class GatewaySettingsSource {
  readonly namedInstances = new NamedInstances();
  /** Members do not announce their addresses. */
  private readonly rounds = new Loop(
    () => this.askMembers(),
    (err) => this.log.error({ err }, 'could not get the addresses of other members'),
  );
  /** By member ID. One that does not answer keeps its last addresses. */
  private readonly memberAddresses = new Map<number, readonly string[]>();
  private isFollowing = false;

  constructor(
    private readonly store: Store,
    private readonly peers: Peers,
    private readonly log: Log,
    private readonly afterRound: () => Promise<void>,
  ) {}

  read(guests: readonly EgressGuest[]): GatewaySettings {
    const config = serverConfigNow(this.store);
    const own = this.store.readNow((view) => [
      ...ownIpv4Addresses(),
      ...listNodes(view).flatMap(({ id, address }) => [splitHostPort(address).host, ...(this.memberAddresses.get(id) ?? [])]),
      ...['core.https_floating_address', 'ingress.floating_address', 'ingress.address'].flatMap((key) => listItems(config[key])),
      ...networkAddresses(view),
    ]);
    const subnets = own.flatMap((text) => parseSubnet(text) ?? []).filter(({ address }) => address.family === 4);
    const closed = this.store.readNow(listProjects).filter((project) => isClosedProject(project.config));
    return {
      nameservers: listItems(config['egress.nameservers']),
      ownSubnets: [...new Set(subnets.map(networkOf).map(formatCidr))].sort(),
      internal: parseEgressList(config['egress.internal_names']),
      ceilings: new Map(this.store.readNow(projectEgressLists).map(({ projectId, list }) => [projectId, parseEgressList(list)])),
      lans: hostSubnets(),
      closedProjects: new Map(closed.map((project) => [project.id, grantsOf(project.config)])),
      instances: this.store.readNow((view) => this.namedInstances.read(view, guests)),
    };
  }

  followMembers(isWanted: boolean): void {
    if (isWanted === this.isFollowing) return;
    this.isFollowing = isWanted;
    if (!isWanted) return this.rounds.cancel();
    this.rounds.every(aligned(ADDRESSES_MS));
    void this.rounds.now();
  }

  stop(): void {
    void this.rounds.stop();
  }

  private async askMembers(): Promise<void> {
    for (const answer of await this.peers.callAll('hostAddresses', undefined))
      if (!('error' in answer)) this.memberAddresses.set(answer.node.id, answer.value);
    await this.afterRound();
  }
}
