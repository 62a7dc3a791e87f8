import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';

/** With these values of `cluster.evacuate`, an instance leaves its member only on request. */
export const staysWithMember = ({ expandedConfig }: Pick<InstanceRecord, 'expandedConfig'>): boolean =>
  expandedConfig['cluster.evacuate']?.endsWith('stop') === true;
