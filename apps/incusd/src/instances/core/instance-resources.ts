import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { link } from '../../core/access/caller.js';

/** The `resources` of an operation on one instance. */
export const resourcesOf = ({ project, name }: Pick<InstanceRecord, 'project' | 'name'>): { instances: string[] } => ({
  instances: [link(project, 'instances', name)],
});
