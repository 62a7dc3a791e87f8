import { Injectable } from '@nestjs/common';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { findNetworkById, type NetworkRecord, updateNetwork } from '@incus/db/repositories/networks/networks.repository.js';
import { findMacSeed } from '@incus/db/repositories/server/server-config.repository.js';
import type { Tx, View } from '@incus/db/store/store.js';
import { eui64Address, formatIp } from '@incus/drivers/network/addresses/ip-address.js';
import { routerMac } from '@incus/drivers/network/ovn/router-mac.js';
import { ServerCertificate } from '../../core/member/certificate.js';
import { type MemberName, MemberNameOf } from '../../core/member/member-name.js';
import { requireKnownPeers } from '../rules/peer-subjects.js';
import { macPatternOf } from '../core/mac-patterns.js';
import { requireExternalSubnets } from './external-addresses.js';
import { requireTargets } from './target-subnets.js';
import { hasUplink, withUplink } from './uplink-choice.js';

/** Chooses the uplink of an OVN network and its addresses there, and checks that the uplink routes the network's subnets. */
@Injectable()
export class OverlayNetworks {
  constructor(
    @MemberNameOf private readonly member: MemberName,
    @ServerCertificate private readonly certificate: ServerCertificate,
  ) {}

  /** Completes the configuration of a network that was just written. Does nothing for a type without an uplink. @throws Fault `invalid` */
  async allocate(tx: Tx, id: number): Promise<void> {
    const network = findNetworkById(tx, this.member(), id);
    if (network === undefined || !hasUplink(network)) return;
    requireKnownPeers(tx, network.project, network.config['security.acls'], undefined);
    await updateNetwork(tx, this.member(), id, { description: network.description, config: this.allocated(tx, network, true) });
  }

  /** Returns the complete configuration to store. @throws Fault `invalid` */
  allocated(view: View, network: NetworkRecord, isNew = false): ConfigMap {
    if (!hasUplink(network)) return network.config;
    requireTargets(view, network);
    const stored = findNetworkById(view, this.member(), network.id)?.config;
    requireKnownPeers(view, network.project, network.config['security.acls'], stored?.['security.acls']);
    const seed = findMacSeed(view) ?? this.certificate.fingerprint;
    const hwaddr = routerMac(seed, network.id, network.config, macPatternOf(view, network.project));
    const config = withUplink(view, this.member(), network, (subnet) => {
      const address = eui64Address(subnet, hwaddr);
      return address && formatIp(address);
    });
    if (config['network'] !== 'none') requireExternalSubnets(view, { ...network, config }, isNew ? {} : (stored ?? {}));
    return config;
  }
}
