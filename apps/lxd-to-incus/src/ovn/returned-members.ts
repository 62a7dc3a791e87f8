import { lineageOf } from '@incus/base/lineage.js';
import type { SourceDatabase } from '@incus/db/takeover/source-database.js';
import { type OvsdbConnection, whereIs } from '@incus/drivers/ovsdb/ovsdb-connection.js';

/**
 * Members that go back to the source have no database in common any more, except OVN's. So each voter of the source's cluster leaves an
 * empty address set there, and any member can tell when the source is about to have a quorum again.
 */

const DATABASE = 'OVN_Northbound';
const TABLE = 'Address_Set';
/** In the source's `raft_nodes`. */
const VOTER = 0;

/** A member's place in the takeover of a cluster. */
export interface TakenMember {
  /** The ID of our cluster. */
  readonly cluster: string;
  /** How many voters the source's cluster has. */
  readonly voters: number;
  /** This member's position among them; -1 if it is not a voter. */
  readonly position: number;
}

/** @param address Of this member. */
export function takenMember(cluster: string, local: SourceDatabase, address: string): TakenMember {
  const voters = local.rows('raft_nodes').filter(({ role }) => Number(role ?? VOTER) === VOTER);
  const addresses = voters.map((row) => String(row['address'])).toSorted();
  return { cluster, voters: voters.length, position: addresses.indexOf(address) };
}

const prefixOf = ({ cluster }: TakenMember): string => `incus_returned_${lineageOf(cluster)}_`;

async function recordsOf(connection: OvsdbConnection, member: TakenMember): Promise<string[]> {
  const [result] = await connection.transact(DATABASE, [{ op: 'select', table: TABLE, where: [], columns: ['name'] }]);
  return (result?.rows ?? []).map(({ name }) => String(name)).filter((name) => name.startsWith(prefixOf(member)));
}

/** Records that this member has gone back. Safe to repeat. @returns Whether a majority of the source's voters has. */
export async function recordReturn(connection: OvsdbConnection, member: TakenMember): Promise<boolean> {
  const name = `${prefixOf(member)}${member.position}`;
  if (member.position >= 0)
    await connection.transact(DATABASE, [
      { op: 'delete', table: TABLE, where: whereIs('name', name) },
      { op: 'insert', table: TABLE, row: { name } },
    ]);
  return (await recordsOf(connection, member)).length > member.voters / 2;
}

export async function forgetReturns(connection: OvsdbConnection, member: TakenMember): Promise<void> {
  const deletions = (await recordsOf(connection, member)).map((name) => ({ op: 'delete', table: TABLE, where: whereIs('name', name) }));
  if (deletions.length > 0) await connection.transact(DATABASE, deletions);
}
