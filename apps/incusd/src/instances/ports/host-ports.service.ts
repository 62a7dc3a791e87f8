import { Injectable } from '@nestjs/common';
import type { Store } from '@incus/db/store/store.js';
import { listeningSockets } from '@incus/drivers/host/network/listening-sockets.js';
import { contains, networkOf, parseIp, parseSubnet } from '@incus/drivers/network/addresses/ip-address.js';
import type { HostPort } from '../../core/member/host-port.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { addressesBesideDns, DNS_PORT, isWildcard, networksWithDns } from '../devices/proxy/listen-addresses.js';

const ANSWER_MS = 10_000;

/** Tells which ports the programs of a member have. */
@Injectable()
export class HostPorts {
  constructor(
    @StoreOf private readonly store: Store,
    @PeersOf private readonly peers: Peers,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  /** @throws Fault if the member does not answer */
  async of(nodeId: number): Promise<readonly HostPort[]> {
    if (nodeId === this.thisMember.id) return this.here();
    const node = this.peers.find(nodeId);
    if (node === undefined) return [];
    return this.peers.call(node, 'hostPorts', undefined, { timeoutMs: ANSWER_MS });
  }

  async here(): Promise<HostPort[]> {
    const [networks, beside] = [this.store.readNow(networksWithDns), this.store.readNow(addressesBesideDns)];
    const subnets = networks.flatMap(({ config }) =>
      ['ipv4', 'ipv6'].flatMap((family) => parseSubnet(config[`${family}.address`] ?? '') ?? []),
    );
    const isManaged = (text: string, ip = parseIp(text)): boolean =>
      subnets.some((subnet) => subnet.address.family === ip?.family && contains(networkOf(subnet), ip));
    return (await listeningSockets()).map((socket) => ({
      ...socket,
      isOwnDns: socket.port === DNS_PORT && isManaged(socket.address),
      blocksDnsProxy: isWildcard(socket.address) || beside.includes(socket.address),
    }));
  }
}
