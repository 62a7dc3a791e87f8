import { invalid } from '@incus/base/fault.js';
import { filtersAddresses, isClosable } from '@incus/api/projects/project-reach.js';
import { parseCidr } from '@incus/api/values/address.js';
import { quote } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { networkOfNic } from '@incus/db/repositories/networks/egress.repository.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { View } from '@incus/db/store/store.js';
import { capabilitiesOf } from '@incus/drivers/network/registry.js';

/** The bridge of each member picks an address by itself. Its filter would drop the one that a running guest brings. @throws Fault `invalid` */
export function requireLastingAddresses(view: View, { project, expandedDevices }: InstanceRecord): void {
  if (!filtersAddresses(getProject(view, project).config)) return;
  for (const [name, nic] of Object.entries(expandedDevices)) {
    const network = nic['type'] === 'nic' && !nic['ipv4.address'] ? networkOfNic(view, project, nic) : undefined;
    if (network === undefined || !isClosable(network) || capabilitiesOf(network).spansMembers) continue;
    if (parseCidr(network.config['ipv4.address'] ?? '') !== undefined)
      throw invalid(
        `On a different member, device ${quote(name)} could not use the address that it has from bridge ${quote(network.name)}. Set its ipv4.address, use a mesh network, or move the instance with --stateless`,
      );
  }
}
