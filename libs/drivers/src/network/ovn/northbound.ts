import { Fault } from '@incus/base/fault.js';
import { isSameLineage } from '@incus/base/lineage.js';
import type { OvsdbOperation, OvsdbRemote } from '../../ovsdb/ovsdb-connection.js';
import { OvsdbReplica } from '../../ovsdb/ovsdb-replica.js';
import { mapEntries } from '../../ovsdb/ovsdb-values.js';
import { surplusOfAcls, surplusOfNetwork, surplusOfPort } from './northbound-removals.js';
import { changesOf, NAMED, type WantedRow } from './northbound-rows.js';
import { networkOfRow } from './ovn-names.js';
import { indexKey, ownerOf, OwnRows } from './own-rows.js';

/** The columns that are followed. OVN itself writes only `tag`, so nearly every notice is about a client's change. */
const COLUMNS: Readonly<Record<string, readonly string[]>> = {
  ACL: ['name', 'direction', 'priority', 'match', 'action', 'log', 'external_ids'],
  Address_Set: ['name', 'addresses'],
  DHCP_Options: ['cidr', 'options', 'external_ids'],
  DNS: ['records', 'external_ids'],
  HA_Chassis: ['chassis_name', 'priority', 'external_ids'],
  HA_Chassis_Group: ['name', 'ha_chassis'],
  Load_Balancer: ['name', 'protocol', 'vips', 'ip_port_mappings', 'health_check'],
  Load_Balancer_Health_Check: ['vip', 'options', 'external_ids'],
  Logical_Router: ['name', 'ports', 'static_routes', 'policies', 'nat', 'load_balancer', 'options'],
  Logical_Router_Policy: ['priority', 'match', 'action', 'external_ids'],
  Logical_Router_Port: ['name', 'mac', 'networks', 'options', 'peer', 'ha_chassis_group', 'ipv6_ra_configs'],
  Logical_Router_Static_Route: ['ip_prefix', 'nexthop', 'output_port', 'external_ids'],
  Logical_Switch: ['name', 'ports', 'acls', 'dns_records', 'load_balancer', 'qos_rules', 'other_config', 'external_ids'],
  Logical_Switch_Port: [
    'name',
    'type',
    'addresses',
    'port_security',
    'options',
    'parent_name',
    'tag',
    'tag_request',
    'dhcpv4_options',
    'dhcpv6_options',
  ],
  NB_Global: ['name'],
  NAT: ['type', 'external_ip', 'logical_ip', 'options', 'external_ids'],
  Port_Group: ['name', 'ports', 'acls'],
  QoS: ['direction', 'priority', 'match', 'bandwidth', 'external_ids'],
  Static_MAC_Binding: ['logical_port', 'ip', 'mac', 'override_dynamic_mac'],
};

/** The owner of a named row is in its `external_ids`. */
const TABLES = Object.fromEntries(
  Object.entries(COLUMNS).map(([table, columns]) => [table, NAMED.has(table) ? [...new Set([...columns, 'external_ids'])] : columns]),
);

/** How long a change is planned again while other members keep changing the same network. */
const CONTENDED_MS = 60_000;

/** A change that makes OVN follow the cluster's database. */
export interface Plan {
  /** Brings this member up to date with the database. Runs before each attempt. */
  readonly prepare: () => Promise<void>;
  /** The wanted rows, from one revision of the database. Undefined: it has to be prepared again. */
  readonly rows: (own: OwnRows) => readonly WantedRow[] | undefined;
}

type Operations = (own: OwnRows, rows: readonly WantedRow[]) => readonly OvsdbOperation[];

export interface NorthboundOptions {
  readonly remote: () => OvsdbRemote;
  /** The ID of this cluster. One northbound database can serve several clusters. */
  readonly owner: () => string;
  /** Called when another client changed the database, or the connection was lost. */
  readonly onForeignChange?: () => void;
}

/** The networks of this cluster in OVN's northbound database. Each change is one transaction. */
export class Northbound {
  private readonly replica: OvsdbReplica;
  /** By network, the end of this member's queue of changes. Concurrent ones would only make each other's plans fail. */
  private readonly queues = new Map<number, Promise<unknown>>();
  private changing = 0;
  /** Networks that were compared since this daemon started. See {@link WantedRow.tolerated}. */
  private readonly compared = new Set<number>();
  /** The notifications during own changes, minus one per change. Any others come from other clients or from the connection. */
  private unexplained = 0;

  constructor(private readonly options: NorthboundOptions) {
    this.replica = new OvsdbReplica({
      database: 'OVN_Northbound',
      tables: TABLES,
      optionalTables: { Static_MAC_Binding: 'The uplink keys ipv4.gateway.hwaddr and ipv6.gateway.hwaddr need OVN 22.06 or later' },
      remote: options.remote,
      keyOf: indexKey,
      onChange: () => {
        if (this.changing === 0) options.onForeignChange?.();
        else this.unexplained += 1;
      },
    });
  }

  /** Current after {@link use}, and valid until the next `await`. */
  rowsOf(network: number): OwnRows {
    return new OwnRows(this.replica, network, this.options.owner());
  }

  /** @throws Fault `unavailable` */
  use(): Promise<void> {
    return this.alone(() => this.replica.use());
  }

  /** Brings a network's rows to their wanted state, and removes its other rows. */
  async changeNetwork(network: number, plan: Plan): Promise<void> {
    await this.change(network, plan, (own, planned) => {
      const rows = this.compared.has(network) ? planned : planned.map((row) => ({ ...row, tolerated: {} }));
      return own.transaction([...changesOf(own, rows), ...surplusOfNetwork(own, rows)], { isWhole: true });
    });
    this.compared.add(network);
  }

  /** As {@link changeNetwork}, for some of its rows that do not depend on the cluster's database. */
  changeRows(network: number, rows: Plan['rows']): Promise<void> {
    return this.changePart(network, { prepare: () => Promise.resolve(), rows }, () => []);
  }

  /** As {@link changeNetwork}, for ACLs alone. @param plan Their rules and port groups. The groups of all other ACLs go. */
  changeAcls(network: number, plan: Plan): Promise<void> {
    return this.changePart(network, plan, surplusOfAcls);
  }

  /** As {@link changeNetwork}, for one port. @param plan Its rows, and additions to those of the network. No rows: the port goes. */
  changePort(network: number, port: string, plan: Plan): Promise<void> {
    return this.changePart(network, plan, (own, rows) => surplusOfPort(own, port, rows));
  }

  /** Removes a port and all references to it. @param isGone Whether the cluster's database no longer has its NIC. */
  removePort(
    network: number,
    port: string,
    { prepare, isGone }: Pick<Plan, 'prepare'> & { readonly isGone: () => boolean },
  ): Promise<void> {
    return this.changePart(network, { prepare, rows: () => [] }, (own) => (isGone() ? surplusOfPort(own, port, []) : []));
  }

  /** Removes a network. Does nothing if it has no rows. */
  async remove(network: number): Promise<void> {
    await this.change(network, { prepare: () => Promise.resolve(), rows: () => [] }, (own) => own.transaction(surplusOfNetwork(own, [])));
    this.compared.delete(network);
  }

  /** The name of this deployment's availability zone. */
  get zone(): string {
    return String([...this.replica.rows('NB_Global').values()][0]?.['name'] ?? '');
  }

  /** Networks of this cluster that are in the database, also those whose switch somebody has deleted. */
  networks(): number[] {
    const owner = this.options.owner();
    const rows = ['Logical_Switch', 'Logical_Router', 'Port_Group'].flatMap((table) => [...this.replica.rows(table).values()]);
    const own = rows.filter((row) => isSameLineage(ownerOf(row) ?? '', owner));
    return [...new Set(own.flatMap((row) => networkOfRow(String(row['name'])) ?? []))].filter((id) => !this.rowsOf(id).isForeign);
  }

  /** Names of the uplinks that any switch leads to, ours or not. */
  uplinks(): Set<string> {
    const ports = [...this.replica.rows('Logical_Switch_Port').values()].filter((row) => row['type'] === 'localnet');
    return new Set(ports.flatMap((row) => mapEntries(row['options'])['network_name'] ?? []));
  }

  close(): void {
    this.changing += 1;
    this.replica.close();
  }

  /** Does nothing while the network has no switch: only {@link changeNetwork} creates it. */
  private changePart(network: number, plan: Plan, surplusOf: Operations): Promise<void> {
    return this.change(network, plan, (own, rows) =>
      own.anchor === undefined ? [] : own.transaction([...changesOf(own, rows), ...surplusOf(own, rows)]),
    );
  }

  private async change(network: number, plan: Plan, operationsOf: Operations): Promise<void> {
    // Outside the queue, so that callers share one failed attempt to connect.
    await this.use();
    const work = (): Promise<void> => this.untilCurrent(network, plan, operationsOf);
    const queued = (this.queues.get(network) ?? Promise.resolve()).then(work, work);
    this.queues.set(network, queued);
    try {
      await queued;
    } finally {
      if (this.queues.get(network) === queued) this.queues.delete(network);
    }
  }

  /**
   * Members write to OVN only what they have committed to the cluster's database. So the order is: note the revision of the network in
   * OVN, catch up with the database, plan, and write only if that revision still holds. A plan can then never undo a newer one.
   */
  private async untilCurrent(network: number, plan: Plan, operationsOf: Operations): Promise<void> {
    for (const end = performance.now() + CONTENDED_MS; performance.now() < end;) {
      await this.use();
      const { revision } = this.rowsOf(network);
      await plan.prepare();
      let operations: readonly OvsdbOperation[] | undefined;
      await this.alone(async () => {
        await this.replica.transact(() => {
          const own = this.rowsOf(network);
          const rows = own.revision === revision ? plan.rows(own) : undefined;
          operations = rows && operationsOf(own, rows);
          return operations ?? [];
        });
        if (operations !== undefined && operations.length > 0) this.unexplained -= 1;
      });
      if (operations !== undefined) return;
    }
    throw new Fault('unavailable', 'The network is being modified concurrently in OVN; try again');
  }

  private async alone<T>(work: () => Promise<T>): Promise<T> {
    this.changing += 1;
    try {
      return await work();
    } finally {
      this.changing -= 1;
      if (this.changing === 0) {
        if (this.unexplained > 0) this.options.onForeignChange?.();
        this.unexplained = 0;
      }
    }
  }
}
