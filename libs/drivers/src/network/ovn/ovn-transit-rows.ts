import { ovsdbMap, ovsdbSet } from '../../ovsdb/ovsdb-values.js';
import { rowName, wantedRow, type WantedRow } from './northbound-rows.js';
import type { OvnNames } from './ovn-names.js';
import type { OvnNetwork, TransitLink } from './ovn-network.js';

/** The rows that connect a network's router to its transit switches. OVN adds the routes. */
export const transitRows = (network: OvnNetwork, names: OvnNames): WantedRow[] =>
  network.transits.flatMap((link) => rowsOf(network, names, link));

function rowsOf({ id, config, hwaddr }: OvnNetwork, names: OvnNames, link: TransitLink): WantedRow[] {
  const { name, zone, addresses, gateways, tunnelKey } = link;
  const [port, group] = [names.transitPort(name), names.transitGroup(name)];
  const chassis = gateways.map((gateway, index) =>
    wantedRow('HA_Chassis', names.row('transit', name, gateway), {
      chassis_name: gateway,
      // Networks use different gateways.
      priority: 1 + ((index + id) % gateways.length),
    }),
  );
  const inside = rowName('Logical_Switch_Port', transitSwitchPort(name, zone));
  return [
    ...chassis,
    wantedRow('HA_Chassis_Group', group, {}, { ha_chassis: chassis.map(({ table, key }) => rowName(table, key)) }),
    wantedRow(
      'Logical_Router_Port',
      port,
      { mac: hwaddr, networks: ovsdbSet(addresses), options: ovsdbMap({ gateway_mtu: config['bridge.mtu'] || '1500' }) },
      { ha_chassis_group: [rowName('HA_Chassis_Group', group)] },
    ),
    wantedRow('Logical_Switch_Port', inside.key, {
      type: 'router',
      addresses: 'router',
      options: ovsdbMap({ ...(tunnelKey === undefined ? {} : { 'requested-tnl-key': tunnelKey }), 'router-port': port }),
    }),
    { table: 'Logical_Switch', key: name, columns: {}, isPart: true, isTransit: true, joins: { ports: [inside] } },
  ];
}

/** Other deployments see it by this name. */
export const transitSwitchPort = (name: string, zone: string): string => `${name}-${zone}`;
