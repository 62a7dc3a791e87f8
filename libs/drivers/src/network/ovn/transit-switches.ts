import { randomInt } from 'node:crypto';
import { conflict, Fault } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { OvsdbConflict, type OvsdbConnection, type OvsdbRemote, whereIs, withOvsdb } from '../../ovsdb/ovsdb-connection.js';
import { mapEntries, ovsdbMap, ovsdbSet, type OvsdbRow, referredRows } from '../../ovsdb/ovsdb-values.js';
import { formatIp, networkOf, parseCidr } from '../addresses/ip-address.js';
import type { OvnTransit } from './ovn-network.js';

/** This deployment's addresses and gateways on a transit switch. */
export interface TransitPlace {
  /** The router's addresses, in CIDR form. */
  readonly addresses: readonly string[];
  /** The chassis that are gateways to other deployments. */
  readonly gateways: readonly string[];
}

const NORTHBOUND = 'OVN_IC_Northbound';
const SOUTHBOUND = 'OVN_IC_Southbound';
/** The `external_ids` of a transit switch are the same as in Incus, so that both can share a switch. */
const MANAGED = 'incus-managed';
const SUBNETS = ['incus-subnet-ipv4', 'incus-subnet-ipv6'] as const;
const ALLOCATION = 'incus-allocation-';
const RETRIES = 10;

/**
 * Reserves addresses on a transit switch, and creates the switch if needed. Safe to repeat: a deployment keeps its addresses.
 * @param zone The name of this deployment's availability zone.
 * @throws Fault
 */
export async function joinTransit({ name, northbound, southbound }: OvnTransit, zone: string): Promise<TransitPlace> {
  const gateways = await withOvsdb(southbound, (connection) => gatewaysOf(connection, zone));
  if (gateways.length === 0)
    throw new Fault(
      'internal',
      `No host of availability zone ${quote(zone)} connects to other deployments: set external_ids:ovn-is-interconn=true in its Open vSwitch, and run ovn-ic`,
    );
  const addresses = await changeSwitch(northbound, name, (known) => {
    const notes = known ?? newSwitch();
    if (notes[MANAGED] !== 'true') throw conflict(`Transit switch ${quote(name)} was not created by Incus`);
    const own = notes[`${ALLOCATION}${zone}`]?.split(',') ?? freeAddresses(name, notes);
    const subnets = SUBNETS.map((key) => notes[key]?.split('/')[1] ?? '');
    return {
      notes: { ...notes, [`${ALLOCATION}${zone}`]: own.join() },
      result: own.map((address, index) => `${address}/${subnets[index] ?? ''}`),
    };
  });
  return { addresses, gateways };
}

/** Frees this deployment's addresses. The last deployment to leave deletes the switch. Safe to repeat. */
export async function leaveTransit({ name, northbound }: OvnTransit, zone: string): Promise<void> {
  await changeSwitch(northbound, name, (known) => {
    if (known?.[MANAGED] !== 'true' || known[`${ALLOCATION}${zone}`] === undefined) return { notes: known, result: undefined };
    const notes = Object.fromEntries(Object.entries(known).filter(([key]) => key !== `${ALLOCATION}${zone}`));
    return { notes: Object.keys(notes).some((key) => key.startsWith(ALLOCATION)) ? notes : undefined, result: undefined };
  });
}

async function gatewaysOf(connection: OvsdbConnection, zone: string): Promise<string[]> {
  const [zones] = await connection.transact(SOUTHBOUND, [{ op: 'select', table: 'Availability_Zone', where: whereIs('name', zone) }]);
  const [id] = referredRows(zones?.rows?.[0]?.['_uuid']);
  if (id === undefined) return [];
  const where = whereIs('availability_zone', ['uuid', id]);
  const [gateways] = await connection.transact(SOUTHBOUND, [{ op: 'select', table: 'Gateway', where, columns: ['name'] }]);
  return (gateways?.rows ?? []).map((row) => String(row['name'])).toSorted();
}

type Notes = Readonly<Record<string, string>>;

/** @param change Computes the switch's new `external_ids` from the current ones. Undefined stands for no switch, in both directions. */
async function changeSwitch<T>(
  remote: OvsdbRemote,
  name: string,
  change: (known: Notes | undefined) => { readonly notes: Notes | undefined; readonly result: T },
): Promise<T> {
  return withOvsdb(remote, async (connection) => {
    for (let attempt = 0; ; attempt += 1) {
      const where = whereIs('name', name);
      const [found] = await connection.transact(NORTHBOUND, [{ op: 'select', table: 'Transit_Switch', where }]);
      const row: OvsdbRow | undefined = found?.rows?.[0];
      const known = row === undefined ? undefined : mapEntries(row['external_ids']);
      const { notes, result } = change(known);
      if (notes === known) return result;
      const content = notes === undefined ? undefined : { name, external_ids: ovsdbMap(notes) };
      // Other deployments may change the switch concurrently.
      const unchanged = { op: 'wait', table: 'Transit_Switch', timeout: 0, where, columns: ['external_ids'], until: '==' };
      const step =
        content === undefined
          ? { op: 'delete', table: 'Transit_Switch', where }
          : row === undefined
            ? { op: 'insert', table: 'Transit_Switch', row: content }
            : { op: 'update', table: 'Transit_Switch', where, row: content };
      try {
        const before = row === undefined ? [] : [{ external_ids: row['external_ids'] ?? ovsdbSet([]) }];
        await connection.transact(NORTHBOUND, [{ ...unchanged, rows: before }, step]);
        return result;
      } catch (error) {
        if (!(error instanceof OvsdbConflict) || attempt === RETRIES) throw error;
      }
    }
  });
}

/** A new switch gets subnets that nothing else uses: link-local for IPv4, unique local for IPv6. */
function newSwitch(): Notes {
  // 169.254.169.0/24 has the addresses of cloud providers' services.
  const third = [randomInt(1, 169), randomInt(170, 255)][randomInt(2)] ?? 1;
  const word = (): string => randomInt(0x10000).toString(16);
  return {
    [MANAGED]: 'true',
    [SUBNETS[0]]: `169.254.${third}.${randomInt(16) * 16}/28`,
    [SUBNETS[1]]: `fd42:${word()}:${word()}:${word()}::/64`,
  };
}

/** The first free address of each subnet. */
function freeAddresses(name: string, notes: Notes): string[] {
  const taken = new Set(Object.entries(notes).flatMap(([key, value]) => (key.startsWith(ALLOCATION) ? value.split(',') : [])));
  return SUBNETS.map((key) => {
    const subnet = parseCidr(notes[key] ?? '');
    if (subnet === undefined) throw new Fault('internal', `Transit switch ${quote(name)} has no subnet in ${key}`);
    const { family, value } = networkOf(subnet).address;
    const room = 2 ** ((family === 4 ? 32 : 128) - subnet.prefix) - 1;
    for (let offset = 1; offset < room; offset += 1) {
      const address = formatIp({ family, value: value + BigInt(offset) });
      if (!taken.has(address)) return address;
    }
    throw new Fault('internal', `Transit switch ${quote(name)} has no free address`);
  });
}
