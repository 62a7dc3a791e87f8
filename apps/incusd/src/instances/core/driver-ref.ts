import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { InstanceRef } from '@incus/drivers/instance/driver.js';
import { instanceKey } from '../../core/access/qualified-names.js';

/** Identifies an instance to its driver, for calls that need no spec. */
export const driverRef = ({ id, project, name }: Pick<InstanceRecord, 'id' | 'project' | 'name'>): InstanceRef => ({
  id,
  key: instanceKey(project, name),
});
