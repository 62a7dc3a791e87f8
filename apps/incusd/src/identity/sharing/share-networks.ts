/** The networks of its own that a shared project gets. */
import { conflict } from '@incus/base/fault.js';
import type { SharesPost } from '@incus/api/access/sharing.js';
import { listed } from '@incus/api/projects/project-restrictions.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isFalse, isTrue } from '@incus/api/values/go-text.js';
import { listNetworks, networkSubnets } from '@incus/db/repositories/networks/networks.repository.js';
import { projectContents } from '@incus/db/repositories/projects/project-contents.repository.js';
import { listProjects, type ProjectRecord } from '@incus/db/repositories/projects/projects.repository.js';
import type { View } from '@incus/db/store/store.js';
import { hostSubnets } from '@incus/drivers/network/addresses/internal-addresses.js';
import { formatCidr, type IpInterface, overlaps, parseCidr } from '@incus/drivers/network/addresses/ip-address.js';
import { SUBNETS_KEY } from '@incus/drivers/network/mesh/mesh-rules.js';
import { ENCRYPTED_KEY } from '@incus/drivers/network/mesh/wireguard-plan.js';
import { DEFAULT_PROJECT } from '../../core/access/caller.js';
import { keylessMembers } from '../../networks/mesh/mesh-keys.js';

export const OWN_NETWORK = 'private';

/** 10.255.224.0/19 and downwards, each with a block of IPv6. A stack takes at least one of its networks. */
const NETWORKS_MAX = 32;
const BLOCKS = 2 ** 11;

const blocksAt = (index: number): IpInterface[] => [
  { address: { family: 4, value: (11n << 24n) - (BigInt(index + 1) << 13n) }, prefix: 19 },
  { address: { family: 6, value: (0xfd42_7368_6172n << 80n) + (BigInt(index) << 69n) }, prefix: 59 },
];

function freeSubnets(view: View): string {
  const stored = [...networkSubnets(view), ...listProjects(view).flatMap(({ config }) => listed(config, SUBNETS_KEY))];
  const used = [...stored, ...hostSubnets()].flatMap((text) => parseCidr(text) ?? []);
  const hasIpv6 = networkSubnets(view).some((text) => parseCidr(text)?.address.family === 6);
  for (let index = 0; index < BLOCKS; index++) {
    const blocks = blocksAt(index).filter(({ address }) => address.family === 4 || hasIpv6);
    if (!blocks.some((block) => used.some((subnet) => overlaps(subnet, block)))) return blocks.map(formatCidr).join(',');
  }
  throw conflict(`No part of 10.0.0.0/8 is free for the networks of the project. Name a subnet with --config ${SUBNETS_KEY}=SUBNET`);
}

/** A NIC names its network, so the networks of a project cannot be exchanged below one. */
function hasNics(view: View, project: string): boolean {
  const { instances, profiles } = projectContents(view, project);
  return instances.length > 0 || profiles.some(({ devices }) => Object.values(devices).some(({ type }) => type === 'nic'));
}

/** The default keys. A project that is on the networks of `default` stays there, and the firewall keeps it apart. @throws Fault `conflict` */
export function networkKeys(view: View, project: ProjectRecord | undefined, post: SharesPost): ConfigMap {
  const config = { ...project?.config, ...post.config };
  if (post.network !== '') {
    const isFirstChoice = !isTrue(config['features.networks']) && (project === undefined || !hasNics(view, project.name));
    return isFirstChoice ? { 'restricted.networks.access': post.network } : {};
  }
  const hasChosen = ['features.networks', 'restricted.networks.access'].some((key) => key in config);
  if (hasChosen || (project !== undefined && hasNics(view, project.name))) return {};
  return { 'features.networks': 'true', 'limits.networks': String(NETWORKS_MAX), [SUBNETS_KEY]: config[SUBNETS_KEY] ?? freeSubnets(view) };
}

/** Empty unless a member cannot encrypt, and the administrator has chosen a plain mesh for that reason. */
export function ownNetworkConfig(view: View): ConfigMap {
  const hasChosen = listNetworks(view, '', DEFAULT_PROJECT).some(({ config }) => isFalse(config[ENCRYPTED_KEY]));
  return hasChosen && keylessMembers(view).length > 0 ? { [ENCRYPTED_KEY]: 'false' } : {};
}
