/** The rules that long lists become in nftables and OVN. A daemon with fake drivers never computes them. */
import { LIST_LIMITS } from '@incus/api/values/list-limits.js';
import { natRuleset } from '@incus/drivers/instance/proxies/proxy-nat.js';
import { addressSetsRuleset } from '@incus/drivers/network/firewall/address-sets.js';
import type { NetworkSpec } from '@incus/drivers/network/driver.js';
import { parseIp } from '@incus/drivers/network/addresses/ip-address.js';
import { rulesetOf } from '@incus/drivers/network/firewall/nft-network.js';
import { checkBalancer } from '@incus/drivers/network/ovn/balancer-rules.js';
import { ruleRows } from '@incus/drivers/network/ovn/ovn-acl-rows.js';
import { balancerRows } from '@incus/drivers/network/ovn/ovn-balancer-rows.js';
import { ovnNames } from '@incus/drivers/network/ovn/ovn-names.js';
import type { OvnAcl, OvnLoadBalancer, OvnNetwork } from '@incus/drivers/network/ovn/ovn-network.js';
import { forwardPort, ipv4, ipv6, rule, times } from './list-requests.js';

export interface ListRules {
  readonly name: string;
  readonly most: number;
  /** Builds the input. @returns The work that is measured. */
  readonly prepare: (count: number) => () => unknown;
}

const config = { 'ipv4.address': '10.9.0.1/16', 'security.acls': 'a' };
const BRIDGE: NetworkSpec = { id: 1, project: 'default', name: 'br0', config };
const OVN: OvnNetwork = {
  ...{ id: 1, config, uplink: undefined, hwaddr: '', ports: [], acls: [], forwards: [], loadBalancers: [] },
  ...{ peers: [], transits: [], externalPorts: [], chassis: [] },
};

const measuring = <T>(name: string, most: number, input: (count: number) => T, work: (input: T) => unknown): ListRules => ({
  name,
  most,
  prepare: (count) => {
    const given = input(count);
    return () => work(given);
  },
});

const acl = (ingress: OvnAcl['ingress']): OvnAcl => ({ id: 1, name: 'a', ingress, egress: [] });
const manyRules = (count: number): OvnAcl =>
  acl(times(count, (index) => rule({ source: ipv4(index), protocol: 'tcp', destination_port: '80,443' })));
const manySubjects = (count: number): OvnAcl => acl([rule({ source: times(count, ipv6).join() })]);
const shifted = (count: number) => [{ listenAddress: '192.0.2.1', config: {}, ports: [forwardPort(`1-${count}`, `2-${count + 1}`)] }];
const inNftables = (one: OvnAcl): string => rulesetOf({ ...BRIDGE, acls: [one] });
const inOvn = (one: OvnAcl): string => JSON.stringify(ruleRows({ ...OVN, acls: [one] }, []));

const balancer = (backends: number, ports: number): OvnLoadBalancer => ({
  listenAddress: '192.0.2.1',
  config: {},
  backends: times(backends, (index) => ({ name: `b${index}`, target_address: `10.9.${1 + (index >> 8)}.${index & 255}`, target_port: '' })),
  ports: [{ protocol: 'tcp', listen_port: `1-${ports}`, target_backend: times(backends, (index) => `b${index}`) }],
});

function checkedInOvn(one: OvnLoadBalancer): string {
  const listen = parseIp(one.listenAddress);
  if (listen !== undefined) checkBalancer(config, listen, one);
  return JSON.stringify(balancerRows({ ...OVN, loadBalancers: [one] }, ovnNames(1)));
}

export const LIST_RULES: readonly ListRules[] = [
  measuring(
    'nftables: address set',
    LIST_LIMITS.addressesOfSet,
    (count) => [{ name: 's', addresses: times(count, ipv6) }],
    (sets) => addressSetsRuleset('inet', sets),
  ),
  measuring('nftables: ACL rules', LIST_LIMITS.aclRules, manyRules, inNftables),
  measuring('nftables: ACL subjects', LIST_LIMITS.aclEntries, manySubjects, inNftables),
  measuring('nftables: forwarded ports', LIST_LIMITS.singlePorts, shifted, (forwards) => rulesetOf({ ...BRIDGE, forwards })),
  measuring(
    'nftables: NAT proxy ports',
    LIST_LIMITS.singlePorts,
    (count) => ({ listenPorts: times(count, (index) => index + 1), targetPorts: times(count, (index) => index + 2) }),
    (ports) =>
      natRuleset('c1', {
        kind: 'nat',
        device: 'd',
        protocol: 'tcp',
        family: 4,
        listenAddress: '192.0.2.1',
        targetAddress: '10.9.0.2',
        hostName: '',
        ...ports,
      }),
  ),
  measuring('OVN: ACL rules', LIST_LIMITS.aclRules, manyRules, inOvn),
  measuring('OVN: ACL subjects', LIST_LIMITS.aclEntries, manySubjects, inOvn),
  measuring(
    'OVN: address set in 100 rules',
    LIST_LIMITS.addressesOfSet,
    (count) => ({
      ...acl(times(100, (index) => rule({ source: '$s', protocol: 'tcp', destination_port: `${index + 1}` }))),
      sets: [{ id: 1, name: 's', addresses: times(count, ipv4) }],
    }),
    inOvn,
  ),
  measuring('OVN: forwarded ports', LIST_LIMITS.singlePorts, shifted, (forwards) =>
    JSON.stringify(balancerRows({ ...OVN, forwards }, ovnNames(1))),
  ),
  measuring('OVN: load balancer ports', LIST_LIMITS.singlePorts, (count) => balancer(1, count), checkedInOvn),
  measuring('OVN: load balancer backends', LIST_LIMITS.portEntries, (count) => balancer(count - 1, 4), checkedInOvn),
];
