/**
 * Every NIC and member on a mesh network has a port with its addresses. The store runs this rule at the end of every transaction, so no
 * feature that creates, renames, moves, restores or deletes instances has to know about ports (decision 79).
 */
import { isDeepStrictEqual } from 'node:util';
import { findMeshById, hasMeshes, instancesOfRow, listNicPorts, type MeshRecord } from '@incus/db/repositories/networks/mesh.repository.js';
import { instancesWithAddresses, listNicsNaming } from '@incus/db/repositories/networks/nic-addresses.repository.js';
import type { CapturedChange } from '@incus/db/store/capture.js';
import type { CommitCheck, View } from '@incus/db/store/store.types.js';
import { PortAllocator } from './port-allocator.js';
import { renumberBackends, renumberForwards } from './following-targets.js';

type Row = NonNullable<CapturedChange['after']>;

const NIC_OPTIONS: ReadonlySet<unknown> = new Set([
  'network',
  'nictype',
  'parent',
  'hwaddr',
  'ipv4.address',
  'ipv6.address',
  'dns.aliases',
]);

/** By table: the instances whose ports may depend on a row. */
const INSTANCES_OF: Readonly<Record<string, (view: View, row: Row) => number[]>> = {
  instances: (_, row) => [Number(row['id'])],
  instances_config: (_, row) => (String(row['key']).endsWith('.hwaddr') ? [Number(row['instance_id'])] : []),
  instances_profiles: (_, row) => [Number(row['instance_id'])],
  // A device of any type can hide an inherited NIC.
  instances_devices: (_, row) => [Number(row['instance_id'])],
  profiles_devices: (view, row) => instancesOfRow(view, 'profile_id', Number(row['profile_id'])),
  instances_devices_config: (view, row) =>
    NIC_OPTIONS.has(row['key']) ? instancesOfRow(view, 'instance_device_id', Number(row['instance_device_id'])) : [],
  profiles_devices_config: (view, row) =>
    NIC_OPTIONS.has(row['key']) ? instancesOfRow(view, 'profile_device_id', Number(row['profile_device_id'])) : [],
};

/** By table: the column with the ID of the network. */
const NETWORK_OF: Readonly<Record<string, string>> = { networks: 'id', networks_config: 'network_id', networks_nodes: 'network_id' };

/** Each start updates the row of its instance. */
const keepsPorts = ({ table, before, after }: CapturedChange): boolean =>
  table === 'instances' && ['name', 'node_id', 'project_id'].every((column) => before?.[column] === after?.[column]);

const textOf = (cell: Row[string] | undefined): string | null => (typeof cell === 'string' ? cell : null);

const instancesOn = (view: View, { id, name }: MeshRecord): number[] => [
  ...listNicPorts(view, id).flatMap(({ instanceId }) => instanceId ?? []),
  ...listNicsNaming(view, name).map(({ instanceId }) => instanceId),
];

export const PORTS_FOLLOW_NICS: CommitCheck = {
  tables: [...Object.keys(INSTANCES_OF), ...Object.keys(NETWORK_OF), 'mesh_ports'],
  isNeeded: hasMeshes,
  run(before, tx, changes) {
    const [instances, networks] = [new Set<number>(), new Set<number>()];
    for (const change of changes.filter((one) => !keepsPorts(one))) {
      const [row = {}, column] = [change.after ?? change.before, NETWORK_OF[change.table]];
      if (column !== undefined) networks.add(Number(row[column]));
      for (const id of INSTANCES_OF[change.table]?.(tx, row) ?? []) instances.add(id);
    }
    const freed = changes.flatMap(({ table, before: row, after }) =>
      table === 'mesh_ports' && row !== undefined && after === undefined
        ? [{ networkId: Number(row['network_id']), hwaddr: String(row['hwaddr']), ipv4: textOf(row['ipv4']), ipv6: textOf(row['ipv6']) }]
        : [],
    );
    const allocator = new PortAllocator(tx, freed);
    for (const mesh of [...networks].flatMap((id) => findMeshById(tx, id) ?? [])) {
      allocator.followMembers(mesh);
      if (!isDeepStrictEqual(findMeshById(before, mesh.id), mesh)) for (const id of instancesOn(tx, mesh)) instances.add(id);
    }
    for (const id of [...instances].sort((a, b) => a - b)) allocator.followInstance(id);
    // A client moves an instance by copying it with its MAC address, and then deleting the original.
    for (const { hwaddr } of [...freed]) for (const { id } of instancesWithAddresses(tx, undefined, [hwaddr])) allocator.followInstance(id);
    for (const [network, renumbered] of allocator.renumbered) {
      renumberBackends(tx, network, renumbered);
      // When a static address moves to a different instance, its forwards should move with it.
      if (networks.has(network)) renumberForwards(tx, network, renumbered);
    }
  },
};
