/** A network or an ACL is renamed only while no instance uses it, but the NICs of snapshots may still name it. They follow. */
import { isDeepStrictEqual } from 'node:util';
import { withAcls, withNetwork } from '@incus/api/devices/nic-references.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { Tx } from '../../store/store.js';
import { devicesJson, parseDevices, replaceDevices } from '../core/config-rows.js';
import { effectiveProject } from '../projects/projects.repository.js';

const DEVICES = { prefix: 'instances_snapshots', owner: 'instance_snapshot_id', deviceColumn: 'instance_snapshot_device_id' } as const;

/** Call it before the row is renamed. */
export function followInSnapshots(tx: Tx, table: 'networks' | 'networks_acls', id: number, to: string): void {
  const renamed = tx.get<{ name: string; project: string }>(
    `SELECT o.name, p.name AS project FROM ${table} o JOIN projects p ON p.id = o.project_id WHERE o.id = ?`,
    id,
  );
  if (renamed === undefined) return;
  const snapshots = tx.all<{ id: number; project: string; devices: string }>(
    `SELECT s.id, p.name AS project, ${devicesJson(DEVICES.prefix, DEVICES.owner, DEVICES.deviceColumn, 's.id')} AS devices
     FROM instances_snapshots s JOIN instances i ON i.id = s.instance_id JOIN projects p ON p.id = i.project_id
     WHERE s.id IN (SELECT d.instance_snapshot_id FROM instances_snapshots_devices d
       JOIN instances_snapshots_devices_config c ON c.instance_snapshot_device_id = d.id
       WHERE c.key IN ('network', 'parent', 'security.acls') AND instr(c.value, ?) > 0) ORDER BY s.id`,
    renamed.name,
  );
  const rename = (name: string): string => (name === renamed.name ? to : name);
  for (const snapshot of snapshots) {
    const isOwn = effectiveProject(tx, snapshot.project, 'networks') === renamed.project;
    const follow = (device: ConfigMap): ConfigMap => {
      // A parent is a bridge of the default project, also for a project with its own networks.
      if (table === 'networks' && !device['network']) return renamed.project === 'default' ? withNetwork(device, rename) : device;
      return isOwn ? (table === 'networks' ? withNetwork : withAcls)(device, rename) : device;
    };
    const before = parseDevices(snapshot.devices);
    const after = Object.fromEntries(Object.entries(before).map(([name, device]) => [name, follow(device)]));
    if (!isDeepStrictEqual(before, after)) replaceDevices(tx, { ...DEVICES, id: snapshot.id }, after);
  }
}
