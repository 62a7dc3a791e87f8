import { effectiveEgress, egressKindOf } from '@incus/api/instances/egress-config.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isFalse, quote } from '@incus/api/values/go-text.js';
import { invalid } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { networkOfNic } from '@incus/db/repositories/networks/egress.repository.js';
import { effectiveProject, getProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { View } from '@incus/db/store/store.js';
import { readSmallFile } from '@incus/drivers/host/files/if-present.js';
import type { NicEgress } from '@incus/drivers/network/config/egress-spec.js';
import { reachableSubnets } from '@incus/drivers/network/egress/reachable-subnets.js';
import { aclPolicy, type AclPolicy } from '@incus/drivers/network/firewall/acl-rules.js';
import { hostNameOf } from '@incus/drivers/network/links/host-names.js';
import { inlinedAcls } from '../rules/named-acls.js';

/** The driver reports a missing bridge when it attaches the NIC. */
const bridgeHwaddrOf = (bridge: string): string => readSmallFile(`/sys/class/net/${bridge}/address`)?.trim() ?? '00:00:00:00:00:00';

/** What the gateway needs to know about a NIC. Undefined if its instance has no allow list. */
export function nicEgress(
  view: View,
  { project, expandedConfig }: Pick<InstanceRecord, 'project' | 'expandedConfig'>,
  nic: ConfigMap,
  address: string | undefined,
): NicEgress | undefined {
  const { id: projectId, config: projectConfig } = getProject(view, project);
  const allow = effectiveEgress(expandedConfig, projectConfig);
  if (allow === undefined) return undefined;
  const network = networkOfNic(view, project, nic);
  if (network === undefined) throw invalid(`Network ${quote(nic['network'] ?? nic['parent'] ?? '')} not found`, coded('missing network'));
  const policyOf = (owner: string, config: ConfigMap): AclPolicy[] =>
    config['security.acls'] ? [aclPolicy('', inlinedAcls(view, owner, config['security.acls'], 'egress'), config)] : [];
  const ofNic = policyOf(effectiveProject(view, project, 'networks'), nic);
  const policies = [...policyOf(network.project, network.config), ...ofNic];
  const reachableAt = (port: number): string[] =>
    address === undefined || isFalse(network.config['ipv4.routing']) ? [] : reachableSubnets(policies, address, port);
  const onLink = allow
    .filter(({ name }) => egressKindOf(name) === 'instance')
    .map(({ port }) => [port, address === undefined ? [] : reachableSubnets(ofNic, address, port)] as const);
  const bridge = hostNameOf(network);
  return {
    projectId,
    address,
    bridge,
    bridgeHwaddr: bridgeHwaddrOf(bridge),
    subnet: network.config['ipv4.address'] ?? '',
    allow,
    reachable: Object.fromEntries([...new Set(allow.map(({ port }) => port))].map((port) => [port, reachableAt(port)])),
    ...(onLink.length > 0 && { reachableOnLink: Object.fromEntries(onLink) }),
  };
}
