import { isTrue } from '@incus/api/values/go-text.js';
import { FIRST_VM_HARDWARE, isWindows, VM_HARDWARE_KEY } from '@incus/api/instances/vm-hardware.js';
import type { Tx, View } from '../../store/store.js';
import { type InstanceRecord, listInstancesOfMember, patchInstanceConfig } from './instances.repository.js';

/** With a root disk and one NIC, and none of these settings, every release places the devices alike. */
function dependsOnLayout({ expandedConfig: config, expandedDevices }: InstanceRecord): boolean {
  const types = Object.values(expandedDevices).map(({ type = '' }) => type);
  const count = (...wanted: string[]): number => types.filter((type) => wanted.includes(type)).length;
  if (isWindows(config) || isTrue(config['security.csm']) || isTrue(config['security.iommu'])) return true;
  return count('disk') > 1 || count('nic') > 1 || count('gpu', 'pci', 'infiniband') > 0;
}

/** The VMs of a member that have run under the first release, and whose devices would move in today's layout. */
export const listVmsOfFirstLayout = (view: View, nodeId: number): InstanceRecord[] =>
  listInstancesOfMember(view, nodeId).filter(
    (one) =>
      one.type === 'virtual-machine' &&
      one.config['volatile.last_state.power'] !== undefined &&
      one.expandedConfig[VM_HARDWARE_KEY] === undefined &&
      dependsOnLayout(one),
  );

/** Marks those VMs and their snapshots, so that their devices stay where they are. */
export function keepFirstLayout(tx: Tx, nodeId: number): void {
  for (const { id } of listVmsOfFirstLayout(tx, nodeId)) {
    patchInstanceConfig(tx, id, { [VM_HARDWARE_KEY]: FIRST_VM_HARDWARE });
    for (const snapshot of tx.all<{ id: number }>('SELECT id FROM instances_snapshots WHERE instance_id = ?', id))
      tx.run(
        'INSERT OR IGNORE INTO instances_snapshots_config (id, instance_snapshot_id, key, value) VALUES (?, ?, ?, ?)',
        ...[tx.nextId('instances_snapshots_config'), snapshot.id, VM_HARDWARE_KEY, FIRST_VM_HARDWARE],
      );
  }
}
