import { findProgram } from '@incus/drivers/host/programs/find-program.js';
import { failure, ok, type Outcome, probePrograms, type Probes, warning } from '@incus/drivers/host/checks/host-check.js';
import { probeModules } from '@incus/drivers/host/checks/module-check.js';
import { blockedForwarding } from '@incus/drivers/network/bridge/blocked-forwarding.js';
import type { NetworkSpec } from '@incus/drivers/network/driver.js';
import { wireguardLack } from '@incus/drivers/network/mesh/wireguard-support.js';

type Bridge = Pick<NetworkSpec, 'id' | 'name' | 'config'>;

/** Stands in on a server without a bridge: a firewall that drops its traffic would drop that of the first real one. */
const FIRST_BRIDGE: Bridge = { id: 0, name: 'incusbr0', config: { 'ipv4.address': '10.158.0.1/24', 'ipv6.address': 'none' } };

/** @param bridges The managed bridges of this member. */
export const networkProbes = (bridges: readonly Bridge[]): Probes => ({
  iproute2: () => probePrograms(['ip', 'tc', 'bridge'], 'Networks', failure),
  nftables: () => probePrograms(['nft'], 'NAT, ACLs and forwards', failure),
  forwarding: () => probeForwarding(bridges),
  dnsmasq: () => probePrograms(['dnsmasq'], 'DHCP and DNS on bridges', failure),
  wireguard: probeWireguard,
  'network-modules': () =>
    probeModules(
      [
        ['bridge', 'BRIDGE', 'bridges'],
        ['veth', 'VETH', 'NICs of containers'],
        ['tun', 'TUN', 'NICs of VMs'],
        ['nf_tables', 'NF_TABLES', 'the firewall'],
        ['nft_masq', 'NFT_MASQ', 'NAT'],
      ],
      failure,
    ),
  'optional-modules': () =>
    probeModules([
      ['br_netfilter', 'BRIDGE_NETFILTER', 'forwards within a bridge'],
      ['nf_conntrack_bridge', 'NF_CONNTRACK_BRIDGE', 'ACLs of bridged NICs'],
      ['nft_meta_bridge', 'NFT_BRIDGE_META', 'complete ACLs of mesh networks'],
      ['macvlan', 'MACVLAN', 'macvlan NICs'],
      ['ipvlan', 'IPVLAN', 'ipvlan NICs'],
      ['8021q', 'VLAN_8021Q', 'VLANs'],
      ['vxlan', 'VXLAN', 'mesh networks and tunnels'],
      ['sch_htb', 'NET_SCH_HTB', 'limits.ingress'],
      ['act_police', 'NET_ACT_POLICE', 'limits.egress'],
    ]),
});

async function probeWireguard(): Promise<Outcome> {
  const lack = await wireguardLack();
  return lack ? warning(`Mesh networks cannot be encrypted: ${lack.reason}`, lack.advice) : ok('Mesh networks can be encrypted');
}

async function probeForwarding(bridges: readonly Bridge[]): Promise<Outcome> {
  if ((await findProgram('nft')) === undefined) return warning('The firewall cannot be read without nft', '');
  const judged = bridges.length > 0 ? bridges : [FIRST_BRIDGE];
  const byBridge = await blockedForwarding(judged);
  const blocked = [...byBridge.values()].flat();
  if (blocked.length === 0) return ok('No nftables chain of a different firewall drops the traffic of bridges');
  const quoted = (names: readonly string[]): string => [...new Set(names)].map((name) => `"${name}"`).join(', ');
  const names = quoted(judged.filter(({ id }) => byBridge.has(id)).map(({ name }) => name));
  const chains = quoted(blocked.map(({ chain }) => chain));
  const advice = `Run: ${[...new Set(blocked.flatMap(({ remedy }) => remedy))].join('; ')}`;
  return bridges.length > 0
    ? failure(`The firewall chain ${chains} drops the traffic of instances on ${names}`, advice)
    : warning(`The firewall chain ${chains} would drop the traffic of a new bridge ${names}`, advice);
}
