import type { View } from '../store/store.js';
import { findInstanceById, type InstanceRecord } from './instances.repository.js';

/** As the indexes have it. */
const IS_ADDRESS = "c.key IN ('hwaddr', 'ipv4.address', 'ipv6.address') AND c.value COLLATE NOCASE";

/**
 * Instances of a member that mention one of the addresses for an interface, itself or through a profile. Only they are read:
 * this is asked at every start. Whether the interface has it in the end is for the caller to see.
 *
 * @param addresses Hardware and IP addresses, as they are written. @param nodeId Undefined: of all members.
 */
export function instancesWithAddresses(view: View, nodeId: number | undefined, addresses: readonly string[]): InstanceRecord[] {
  const any = `(${addresses.map(() => '?').join(', ')})`;
  const rows = view.all<{ id: number }>(
    `SELECT c.instance_id AS id FROM instances_config c WHERE c.key GLOB 'volatile.*.hwaddr' AND c.value COLLATE NOCASE IN ${any}
     UNION SELECT d.instance_id FROM instances_devices_config c JOIN instances_devices d ON d.id = c.instance_device_id WHERE ${IS_ADDRESS} IN ${any}
     UNION SELECT x.instance_id FROM profiles_devices_config c JOIN profiles_devices d ON d.id = c.profile_device_id
       JOIN instances_profiles x ON x.profile_id = d.profile_id WHERE ${IS_ADDRESS} IN ${any}`,
    ...addresses,
    ...addresses,
    ...addresses,
  );
  return rows
    .flatMap(({ id }) => findInstanceById(view, id) ?? [])
    .filter((instance) => nodeId === undefined || instance.nodeId === nodeId);
}

/**
 * Whether another instance has this value of a volatile key. A hardware address counts for every interface.
 *
 * @param id Of the instance that may have it; undefined for one that is being made.
 */
export function isHeldByAnother(view: View, key: string, value: string, id: number | undefined): boolean {
  const same = key.endsWith('.hwaddr') ? "key GLOB 'volatile.*.hwaddr' AND value COLLATE NOCASE = ?" : 'key = ? AND value = ?';
  const values = key.endsWith('.hwaddr') ? [value] : [key, value];
  return view.get(`SELECT 1 FROM instances_config WHERE ${same} AND instance_id <> ?`, ...values, id ?? 0) !== undefined;
}
