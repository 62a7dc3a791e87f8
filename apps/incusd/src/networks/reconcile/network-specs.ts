import { Inject, Injectable } from '@nestjs/common';
import { NetworkNics } from '../core/network-nics.js';
import { listItems } from '@incus/api/values/go-text.js';
import { listNetworkForwards } from '@incus/db/repositories/networks/network-forwards.repository.js';
import { listLoadBalancers } from '@incus/db/repositories/networks/network-load-balancers.repository.js';
import { listNetworkPeers, type NetworkPeerRecord } from '@incus/db/repositories/networks/network-peers.repository.js';
import { findNetwork, findNetworkById, type NetworkRecord } from '@incus/db/repositories/networks/networks.repository.js';
import { listNodes, type NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { NetworkSpec, NicReservation, OverlaySpec } from '@incus/drivers/network/driver.js';
import type { OvnPeer } from '@incus/drivers/network/ovn/ovn-network.js';
import { canonicalValue } from '@incus/drivers/network/addresses/canonical-values.js';
import { capabilitiesOf } from '@incus/drivers/network/registry.js';
import { DEFAULT_PROJECT } from '../../core/access/caller.js';
import { Log } from '../../core/log.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { meshMembers } from '../mesh/stored-ports.js';
import { StoreOf } from '../../core/store.port.js';
import { namedAcls, ovnAcls } from '../rules/named-acls.js';
import { transitsOf } from '../integrations/transit-switches.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { meshListeners } from '../listeners/mesh-targets.js';

const ROUTES = ['ipv4.routes', 'ipv6.routes', 'ipv4.routes.external', 'ipv6.routes.external'];

/** Builds the spec that a driver gets: a network's configuration with its ACLs, forwards and other related objects. */
@Injectable()
export class NetworkSpecs {
  /** Each unknown peer is logged once. */
  private readonly reported = new Set<string>();

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(NetworkNics) private readonly nics: NetworkNics,
    @PeersOf private readonly peers: Peers,
    @Log private readonly log: Log,
  ) {}

  /** @throws Fault `invalid` for an ACL that does not exist */
  of(network: NetworkRecord): NetworkSpec {
    return this.store.readNow((view) => {
      const spec = this.withListeners(view, network);
      if (capabilitiesOf(network).routedBy === 'uplink') return { ...spec, overlay: this.overlay(view, network) };
      return { ...spec, acls: namedAcls(view, network.project, network.config['security.acls']) };
    });
  }

  /** As {@link withListeners}, for this member. Unlike {@link of}, it does not fail for a broken ACL. */
  withoutAcls(network: NetworkRecord): NetworkSpec {
    return this.store.readNow((view) => this.withListeners(view, network));
  }

  /** The part of the spec that says which traffic arrives at a member: forwards, load balancers and the other ends of tunnels. */
  withListeners(view: View, network: NetworkRecord, { id, name }: Pick<NodeRecord, 'id' | 'name'> = this.thisMember): NetworkSpec {
    const forwards = listNetworkForwards(view, network.id).filter(({ member }) => member === '' || member === name);
    if (!capabilitiesOf(network).portsInDatabase) return { ...network, forwards };
    const listeners = meshListeners(view, network.id, id, this.peers);
    return { ...network, forwards, mesh: { self: id, listeners, members: meshMembers(view, network.id) } };
  }

  /**
   * The network's NICs, oldest instance first: of two instances with the same fixed address, the older one keeps it. None if the driver
   * reads ports instead.
   */
  nicsOf(network: NetworkRecord): NicReservation[] {
    if (capabilitiesOf(network).portsInDatabase) return [];
    return this.nics.on(network.project, network.name).toSorted((a, b) => a.instanceId - b.instanceId);
  }

  /** A peering that the other network has confirmed. Empty otherwise. */
  private peer(view: View, { targetId }: NetworkPeerRecord): OvnPeer[] {
    const other = targetId === undefined ? undefined : findNetworkById(view, this.thisMember.name, targetId);
    if (other === undefined) return [];
    const routes = this.nics.on(other.project, other.name).flatMap(({ config = {} }) => ROUTES.flatMap((key) => listItems(config[key])));
    const gateways = ['ipv4.address', 'ipv6.address'].flatMap((key) => other.config[key] ?? []).map(canonicalValue);
    return [{ network: other.id, gateways, routes: routes.map(canonicalValue) }];
  }

  private reportUnknown(project: string, acl: string, subject: string): void {
    const key = `${project}/${acl}/${subject}`;
    if (this.reported.has(key)) return;
    this.reported.add(key);
    this.log.warn({ project, acl, subject }, 'an ACL rule names an unknown peer, so it allows nobody or blocks everybody; remove the rule');
  }

  private overlay(view: View, network: NetworkRecord): OverlaySpec {
    const uplink = findNetwork(view, this.thisMember.name, DEFAULT_PROJECT, network.config['network'] ?? '');
    const peers = listNetworkPeers(view, network.id);
    const names = new Set(network.members.map(({ name }) => name));
    const nodes = listNodes(view);
    const gateways = nodes.filter(({ roles }) => roles.includes('ovn-chassis')).map(({ id }) => id);
    return {
      uplink,
      acls: ovnAcls(view, network.project, (acl, subject) => this.reportUnknown(network.project, acl, subject)),
      loadBalancers: listLoadBalancers(view, network.id),
      peers: peers.flatMap((peer) => this.peer(view, peer)),
      transits: transitsOf(view, network, peers, (message) => this.log.warn(message)),
      members: nodes.filter(({ name }) => names.has(name)).map(({ id }) => id),
      ...(gateways.length === 0 ? {} : { gateways }),
    };
  }
}
