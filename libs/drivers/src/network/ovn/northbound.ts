import type { OvsdbOperation, OvsdbRemote } from '../../ovsdb/ovsdb-connection.js';
import { OvsdbReplica } from '../../ovsdb/ovsdb-replica.js';
import { mapEntries, ovsdbSet, referredRows, setStrings } from '../../ovsdb/ovsdb-values.js';
import { formatCidr, networkOf, parseCidr } from '../ip-address.js';
import { changesOf, deletion, guarded, ownerOf, ROOT_TABLES, type RootTable, rowKey, type WantedRow } from './northbound-rows.js';
import { networkOfRow, ovnNames } from './ovn-names.js';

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

export interface NorthboundOptions {
  readonly remote: () => OvsdbRemote;
  /** Whose networks these are: a database can serve several clusters. */
  readonly owner: () => string;
  /** Somebody else changed the database, or the connection was lost. */
  readonly onForeignChange?: () => void;
}

/** The networks of this cluster in OVN's northbound database. Each change is one transaction. */
export class Northbound {
  private readonly replica: OvsdbReplica;
  private changing = 0;
  /** Networks that were compared since this daemon started. See {@link WantedRow.tolerated}. */
  private readonly compared = new Set<number>();
  /** Notices during own changes, less one for each of them: the rest is about others, or about the connection. */
  private unexplained = 0;

  constructor(private readonly options: NorthboundOptions) {
    this.replica = new OvsdbReplica({
      database: 'OVN_Northbound',
      tables: COLUMNS,
      optionalTables: { Static_MAC_Binding: 'The uplink keys ipv4.gateway.hwaddr and ipv6.gateway.hwaddr need OVN 22.06 or later' },
      remote: options.remote,
      keyOf: rowKey,
      onChange: () => {
        if (this.changing === 0) options.onForeignChange?.();
        else this.unexplained += 1;
      },
    });
  }

  /** The copy that changes are computed from. Current after {@link use}. */
  get rows(): OvsdbReplica {
    return this.replica;
  }

  /** @throws Fault `unavailable` */
  use(): Promise<void> {
    return this.alone(() => this.replica.use());
  }

  /**
   * Makes a network be as it is wanted, and no more than that.
   * @param plan Its rows, computed again when somebody else was faster. @returns Whether something was different.
   */
  async changeNetwork(network: number, plan: () => readonly WantedRow[]): Promise<boolean> {
    const isChanged = await this.change(network, () => {
      const rows = this.compared.has(network) ? plan() : plan().map((row) => ({ ...row, tolerated: {} }));
      const wanted = new Map(ROOT_TABLES.map((table) => [table, new Set<string>()]));
      for (const { table, key } of rows) wanted.get(table as RootTable)?.add(key);
      const ports = new Set(rows.filter(({ table }) => table === 'Logical_Switch_Port').map(({ key }) => key));
      return [
        ...changesOf(this.replica, rows),
        ...this.deletions(network, (table, key) => wanted.get(table)?.has(key) !== true),
        ...this.leavings(network, (port) => !ports.has(port)),
      ];
    });
    this.compared.add(network);
    return isChanged;
  }

  /** As {@link changeNetwork}, for some of its rows. */
  changeRows(network: number, plan: () => readonly WantedRow[]): Promise<boolean> {
    return this.change(network, () => changesOf(this.replica, plan()));
  }

  /** As {@link changeNetwork}, for access lists alone. @param plan Their rules and groups. The groups of all others go. */
  changeAccessLists(network: number, plan: () => readonly WantedRow[]): Promise<boolean> {
    const isListGroup = new RegExp(`^${ovnNames(network).aclGroup('[0-9]+')}$`);
    return this.change(network, () => {
      const rows = plan();
      const wanted = new Set(rows.filter(({ table }) => table === 'Port_Group').map(({ key }) => key));
      const surplus = [...this.replica.rows('Port_Group')].filter(
        ([, { name }]) => isListGroup.test(String(name)) && !wanted.has(String(name)),
      );
      return [...changesOf(this.replica, rows), ...surplus.map(([uuid]) => deletion('Port_Group', uuid))];
    });
  }

  /** As {@link changeNetwork}, for one port. @param plan Its rows, and additions to those of the network. */
  changePort(network: number, port: string, plan: () => readonly WantedRow[]): Promise<boolean> {
    return this.change(network, () => {
      const rows = plan();
      return [...changesOf(this.replica, rows), ...this.leftovers(network, port, rows)];
    });
  }

  /** The port and all that names it. */
  removePort(network: number, port: string): Promise<boolean> {
    return this.change(network, () => {
      const uuid = this.replica.find('Logical_Switch_Port', port);
      const ports = uuid === undefined ? [] : [uuid];
      return [...this.without('Logical_Switch', ovnNames(network).insideSwitch, { ports }), ...this.leftovers(network, port, [])];
    });
  }

  /** Nothing to do, and no error, where there is nothing of it. */
  remove(network: number): Promise<boolean> {
    return this.transact(() => [...this.deletions(network, () => true), ...this.leavings(network, () => true)]);
  }

  /** What OVN calls this deployment among others. */
  get zone(): string {
    return String([...this.replica.rows('NB_Global').values()][0]?.['name'] ?? '');
  }

  /** Networks of this cluster that are in the database. */
  networks(): number[] {
    const owner = this.options.owner();
    return [...this.replica.rows('Logical_Switch').values()].flatMap((row) => {
      const id = networkOfRow(String(row['name']));
      return id !== undefined && ownerOf(row) === owner ? [id] : [];
    });
  }

  close(): void {
    this.changing += 1;
    this.replica.close();
  }

  private change(network: number, plan: () => readonly OvsdbOperation[]): Promise<boolean> {
    const guard = { switchName: ovnNames(network).insideSwitch, owner: this.options.owner() };
    return this.transact(() => guarded(this.replica, guard, plan()));
  }

  private transact(plan: () => readonly OvsdbOperation[]): Promise<boolean> {
    return this.alone(async () => {
      const isChanged = await this.replica.transact(plan);
      if (isChanged) this.unexplained -= 1;
      return isChanged;
    });
  }

  /** Rows and memberships that a port has beyond those wanted. */
  private leftovers(network: number, port: string, wanted: readonly WantedRow[]): OvsdbOperation[] {
    const names = ovnNames(network);
    const keysOf = (table: string): ReadonlySet<string> => new Set(wanted.filter((row) => row.table === table).map(({ key }) => key));
    const surplus = (table: string, kind: string): string[] => {
      const [keys, prefix] = [keysOf(table), `${names.row(kind, port)}/`];
      return [...this.replica.rows(table)].flatMap(([uuid, row]) => {
        const key = rowKey(table, row) ?? '';
        return key.startsWith(prefix) && !keys.has(key) ? [uuid] : [];
      });
    };
    const name = this.replica.find('DNS', names.row('dns', port));
    const routes = surplus('Logical_Router_Static_Route', 'route');
    const wantedGroups = keysOf('Port_Group');
    const uuid = this.replica.find('Logical_Switch_Port', port);
    const groups = [...this.replica.rows('Port_Group').values()].map((row) => String(row['name']));
    return [
      ...(name === undefined || keysOf('DNS').size > 0 ? [] : [deletion('DNS', name)]),
      ...this.without('Logical_Router', names.router, {
        static_routes: routes,
        nat: [...surplus('NAT', 'proxied'), ...surplus('NAT', 'snat')],
      }),
      ...this.without('Logical_Switch', names.insideSwitch, { qos_rules: surplus('QoS', 'limit') }),
      ...this.withoutSources(network, routes),
      ...groups
        .filter((group) => uuid !== undefined && networkOfRow(group) === network && !wantedGroups.has(group))
        .flatMap((group) => this.without('Port_Group', group, { ports: [uuid ?? ''] })),
    ];
  }

  /** The router no longer accepts packets from the subnets of routes that go, unless the network has them otherwise. */
  private withoutSources(network: number, routes: readonly string[]): OvsdbOperation[] {
    if (routes.length === 0) return [];
    const names = ovnNames(network);
    const inward = [...this.replica.rows('Logical_Router_Static_Route')].filter(
      ([, row]) => setStrings(row['output_port'])[0] === names.routerInsidePort,
    );
    const prefixes = (isGone: boolean): string[] =>
      inward.filter(([uuid]) => routes.includes(uuid) === isGone).map(([, row]) => String(row['ip_prefix']));
    const router = this.replica.row('Logical_Router_Port', this.replica.find('Logical_Router_Port', names.routerInsidePort));
    const subnets = setStrings(router?.['networks']).flatMap((text) => parseCidr(text) ?? []);
    const kept = new Set([...prefixes(false), ...subnets.map(networkOf).map(formatCidr)]);
    const mutations = [['addresses', 'delete', ovsdbSet(prefixes(true).filter((prefix) => !kept.has(prefix)))]];
    return ([4, 6] as const).map((family) => ({
      op: 'mutate',
      table: 'Address_Set',
      where: [['name', '==', names.addresses(family)]],
      mutations,
    }));
  }

  private deletions(network: number, isSurplus: (table: RootTable, key: string) => boolean): OvsdbOperation[] {
    return ROOT_TABLES.flatMap((table) =>
      [...this.replica.rows(table)].flatMap(([uuid, row]) => {
        const key = rowKey(table, row) ?? '';
        if (!isSurplus(table, key) || networkOfRow(key) !== network) return [];
        return [...(table === 'HA_Chassis_Group' ? this.unreferred(uuid) : []), deletion(table, uuid)];
      }),
    );
  }

  /** Ports on transit switches, which belong to no network. */
  private leavings(network: number, isSurplus: (port: string) => boolean): OvsdbOperation[] {
    const prefix = ovnNames(network).transitPort('');
    return [...this.replica.rows('Logical_Switch').values()].flatMap((row) => {
      const name = String(row['name']);
      if (networkOfRow(name) !== undefined) return [];
      const ports = referredRows(row['ports']).filter((uuid) => {
        const port = this.replica.row('Logical_Switch_Port', uuid) ?? {};
        return mapEntries(port['options'])['router-port']?.startsWith(prefix) === true && isSurplus(String(port['name']));
      });
      return ports.length === 0 ? [] : this.without('Logical_Switch', name, { ports });
    });
  }

  /** Also ports that go with their router hold on to their group. */
  private unreferred(group: string): OvsdbOperation[] {
    return [...this.replica.rows('Logical_Router_Port')]
      .filter(([, row]) => referredRows(row['ha_chassis_group']).includes(group))
      .map(([uuid]) => ({
        ...{ op: 'update', table: 'Logical_Router_Port', where: [['_uuid', '==', ['uuid', uuid]]] },
        row: { ha_chassis_group: ['set', []] },
      }));
  }

  private without(table: string, key: string, members: Readonly<Record<string, readonly string[]>>): OvsdbOperation[] {
    const uuid = this.replica.find(table, key);
    const row = this.replica.row(table, uuid) ?? {};
    const mutations = Object.entries(members).flatMap(([column, uuids]) => {
      const there = new Set(referredRows(row[column]));
      const gone = uuids.filter((member) => there.has(member)).map((member) => ['uuid', member]);
      return gone.length === 0 ? [] : [[column, 'delete', ['set', gone]]];
    });
    return mutations.length === 0 ? [] : [{ op: 'mutate', table, where: [['_uuid', '==', ['uuid', uuid]]], mutations }];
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
