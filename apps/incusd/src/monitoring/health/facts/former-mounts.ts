import { mountWordsOf } from '@incus/api/devices/mount-options.js';
import { isTrue } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';

/** Whether a container has a mount that holds better after a start by this release. The host's mount may restrict a path of the host. */
export function hasRestrictedMounts({
  expandedConfig,
  expandedDevices,
}: Pick<InstanceRecord, 'expandedConfig' | 'expandedDevices'>): boolean {
  if (isTrue(expandedConfig['security.privileged'])) return false;
  const disks = Object.values(expandedDevices).filter(({ type }) => type === 'disk');
  return (
    isTrue(expandedConfig['oci.readonly']) ||
    Boolean(expandedConfig['oci.shm_size']) ||
    disks.some((disk) => isTrue(disk['readonly']) || mountWordsOf(disk).length > 0 || disk['source']?.startsWith('/') === true)
  );
}
