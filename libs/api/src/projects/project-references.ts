import { naming, type NamingCheck } from '../values/key-references.js';
import { anything } from '../values/value-checks.js';

/** The keys of a project that name other objects. */
export const PROJECT_REFERENCES: Readonly<Record<string, NamingCheck>> = {
  'restricted.backups.repositories': naming(anything, { kind: 'repository', list: true }),
  'restricted.cluster.groups': naming(anything, { kind: 'group', list: true }),
  'restricted.networks.access': naming(anything, { kind: 'network', list: true }),
  'restricted.networks.integrations': naming(anything, { kind: 'integration', list: true }),
  'restricted.networks.subnets': naming(anything, { kind: 'network', list: true, separator: ':' }),
  'restricted.networks.uplinks': naming(anything, { kind: 'network', list: true }),
  'restricted.storage-pools.access': naming(anything, { kind: 'pool', list: true }),
};
