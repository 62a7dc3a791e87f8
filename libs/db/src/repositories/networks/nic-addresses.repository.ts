import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { View } from '../../store/store.js';
import { configJson, parseConfig } from '../core/config-rows.js';
import { findInstanceById, type InstanceRecord } from '../instances/instances.repository.js';
import { NIC } from './networks.repository.js';
import { parseIp } from '@incus/api/values/address.js';
import { AMONG_IDS } from '../core/id-lists.js';

/** As the indexes have it. */
const IS_ADDRESS = "c.key IN ('hwaddr', 'ipv4.address', 'ipv6.address') AND c.value COLLATE NOCASE";

/** The NIC of an application container may have its address with any prefix length. The indexes find only whole values. */
function spellingsOf(address: string): string[] {
  const family = parseIp(address)?.family;
  const lengths = family === undefined ? 0 : family === 4 ? 32 : 128;
  return [address, ...Array.from({ length: lengths }, (_, index) => `${address}/${index + 1}`)];
}

/**
 * Instances of a member that mention one of the addresses for an interface, itself or through a profile. Only they are read:
 * this is asked at every start. Whether the interface has it in the end is for the caller to see.
 *
 * @param wanted Hardware and IP addresses, as they are written. @param nodeId Undefined: of all members.
 */
export function instancesWithAddresses(view: View, nodeId: number | undefined, wanted: readonly string[]): InstanceRecord[] {
  const addresses = wanted.flatMap(spellingsOf);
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

/** The key in which an instance keeps the addresses of a NIC on an OVN network, separated by commas. */
export const nicAddressesKey = (device: string): string => `volatile.${device}.last_state.ip_addresses`;

export const isNicAddressesKey = (key: string): boolean => key.startsWith('volatile.') && key.endsWith('.last_state.ip_addresses');

/** A NIC of an instance, its own or inherited, with those keys of the instance that concern it. */
export interface NicRecord extends Pick<InstanceRecord, 'project' | 'name' | 'location'> {
  readonly instanceId: number;
  readonly device: string;
  readonly options: ConfigMap;
  readonly uuid: string;
  readonly hwaddr: string;
  readonly addresses: string;
}

/** The tables and conditions that give the devices `d` of instances, and those that they have by the row `u` of a profile. */
interface NicSources {
  readonly own: string;
  readonly inherited: string;
}

const NAMING = `key IN ('network', 'parent') AND value = ?`;

const ALL_NAMING: NicSources = {
  own: `instances_devices d WHERE d.type = ${NIC} AND d.id IN (SELECT instance_device_id FROM instances_devices_config WHERE ${NAMING})`,
  inherited: `profiles_devices d CROSS JOIN instances_profiles u ON u.profile_id = d.profile_id
    WHERE d.type = ${NIC} AND d.id IN (SELECT profile_device_id FROM profiles_devices_config WHERE ${NAMING})`,
};

const SOME_NAMING: NicSources = {
  own: `instances_devices d WHERE d.instance_id ${AMONG_IDS} AND d.type = ${NIC}
    AND EXISTS (SELECT 1 FROM instances_devices_config WHERE instance_device_id = d.id AND ${NAMING})`,
  inherited: `instances_profiles u CROSS JOIN profiles_devices d ON d.profile_id = u.profile_id WHERE u.instance_id ${AMONG_IDS}
    AND d.type = ${NIC} AND EXISTS (SELECT 1 FROM profiles_devices_config WHERE profile_device_id = d.id AND ${NAMING})`,
};

const instanceKey = (key: string): string => `IFNULL((SELECT value FROM instances_config WHERE instance_id = i.id AND key = ${key}), '')`;

/** NICs of all projects whose `network` or `parent` has this name. Reads much less than a list of instances: each start needs it. */
export const listNicsNaming = (view: View, network: string): NicRecord[] => nics(view, ALL_NAMING, network, network);

/** As {@link listNicsNaming}, for some instances. */
export function listNicsOfNaming(view: View, network: string, instanceIds: readonly number[]): NicRecord[] {
  const ids = JSON.stringify(instanceIds);
  return nics(view, SOME_NAMING, ids, network, ids, network);
}

const nics = (view: View, { own, inherited }: NicSources, ...params: readonly string[]): NicRecord[] =>
  view
    .all<Omit<NicRecord, 'options'> & { readonly options: string }>(
      `SELECT i.id AS instanceId, pr.name AS project, i.name, n.name AS location, nic.device, nic.options,
         ${instanceKey("'volatile.uuid'")} AS uuid, ${instanceKey("'volatile.' || nic.device || '.hwaddr'")} AS hwaddr,
         ${instanceKey("'volatile.' || nic.device || '.last_state.ip_addresses'")} AS addresses
       FROM (
         SELECT d.instance_id, d.name AS device, ${configJson('instances_devices_config', 'instance_device_id', 'd.id')} AS options
           FROM ${own}
         UNION ALL
         SELECT u.instance_id, d.name, ${configJson('profiles_devices_config', 'profile_device_id', 'd.id')}
           FROM ${inherited}
             AND NOT EXISTS (SELECT 1 FROM instances_devices o WHERE o.instance_id = u.instance_id AND o.name = d.name)
             AND NOT EXISTS (SELECT 1 FROM instances_profiles later JOIN profiles_devices o ON o.profile_id = later.profile_id AND o.name = d.name
               WHERE later.instance_id = u.instance_id AND later.apply_order > u.apply_order)
       ) nic CROSS JOIN instances i ON i.id = nic.instance_id JOIN projects pr ON pr.id = i.project_id JOIN nodes n ON n.id = i.node_id
       ORDER BY pr.name, i.name, nic.device`,
      ...params,
    )
    .map((row) => ({ ...row, options: { ...parseConfig(row.options), type: 'nic' } }));
