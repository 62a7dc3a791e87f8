import { EGRESS_KEY } from '@incus/api/instances/egress-config.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { INCUS_NETWORK_TYPES } from '@incus/api/networks/network-types.js';
import { listItems } from '@incus/api/values/go-text.js';
import type { View } from '../../store/store.js';
import { effectiveProject } from '../projects/projects.repository.js';
import { findNetwork, type NetworkRecord } from './networks.repository.js';

const HAS_LIST = `c.key = '${EGRESS_KEY}' AND c.value <> ''`;

export const hasEgressLists = (view: View): boolean =>
  ['instances', 'profiles', 'projects'].some((kind) => view.get(`SELECT 1 FROM ${kind}_config c WHERE ${HAS_LIST}`) !== undefined);

/** The instances of all members that have an allow list: their own, a profile's or their project's. */
export const instancesWithEgress = (view: View): number[] =>
  view
    .all<{ readonly id: number }>(
      `SELECT c.instance_id AS id FROM instances_config c WHERE ${HAS_LIST}
       UNION SELECT u.instance_id FROM profiles_config c CROSS JOIN instances_profiles u ON u.profile_id = c.profile_id WHERE ${HAS_LIST}
       UNION SELECT i.id FROM projects_config c CROSS JOIN instances i ON i.project_id = c.project_id WHERE ${HAS_LIST}`,
    )
    .map(({ id }) => id);

/** Those of these instances that have an allow list. */
export const withEgressAmong = (view: View, ids: readonly number[]): number[] =>
  view
    .all<{ readonly id: number }>(
      `SELECT i.id FROM json_each(?) wanted CROSS JOIN instances i ON i.id = wanted.value
       WHERE EXISTS (SELECT 1 FROM instances_config c WHERE c.instance_id = i.id AND ${HAS_LIST})
       OR EXISTS (SELECT 1 FROM instances_profiles u CROSS JOIN profiles_config c USING (profile_id) WHERE u.instance_id = i.id AND ${HAS_LIST})
       OR EXISTS (SELECT 1 FROM projects_config c WHERE c.project_id = i.project_id AND ${HAS_LIST}) ORDER BY i.id`,
      JSON.stringify(ids),
    )
    .map(({ id }) => id);

export const projectEgressLists = (view: View): readonly { readonly projectId: number; readonly list: string }[] =>
  view.all(`SELECT c.project_id AS projectId, c.value AS list FROM projects_config c WHERE ${HAS_LIST}`);

export const hasEgressList = (view: View, instance: { readonly project: string; readonly expandedConfig: ConfigMap }): boolean =>
  Boolean(instance.expandedConfig[EGRESS_KEY]) ||
  view.get(`SELECT 1 FROM projects p JOIN projects_config c ON c.project_id = p.id WHERE p.name = ? AND ${HAS_LIST}`, instance.project) !==
    undefined;

/** The managed network that a NIC joins, without the keys of any member. */
export function networkOfNic(view: View, project: string, { network, nictype, parent }: ConfigMap): NetworkRecord | undefined {
  if (network) return findNetwork(view, '', effectiveProject(view, project, 'networks'), network);
  return nictype === 'bridged' && parent ? findNetwork(view, '', 'default', parent) : undefined;
}

/** The subnets and listen addresses that lead from a host to managed networks. Not every text is an address. */
export const networkAddresses = (view: View): string[] =>
  view
    .all<{ readonly value: string }>(
      `SELECT c.value FROM networks_config c JOIN networks n ON n.id = c.network_id
         WHERE c.key IN ('ipv4.address', 'ipv4.routes') AND n.type <> ${INCUS_NETWORK_TYPES.ovn.code}
       UNION SELECT listen_address FROM networks_forwards UNION SELECT listen_address FROM networks_load_balancers`,
    )
    .flatMap(({ value }) => listItems(value));

export const projectNameOf = (view: View, id: number): string | undefined =>
  view.get<{ readonly name: string }>('SELECT name FROM projects WHERE id = ?', id)?.name;
