import type { Connection } from '../sqlite/connection.js';

/** A log's directory, and where it listens. */
interface Place {
  readonly folder: string;
  readonly listen: string;
}

/** Own addresses, which a join changes. */
export const ADDRESS_KEYS = ['cluster.https_address', 'core.https_address'] as const;

/** What a server that is joining a cluster has recorded, for a start after it was interrupted. */
export interface JoinRecord {
  /** Its id in the cluster's log. */
  readonly member: string;
  /** The log's directory. */
  readonly folder: string;
  /** `host:port` of members that can tell what became of it. */
  readonly addresses: readonly string[];
  /** What these show, PEM. */
  readonly certificate: string;
  /** The last step has begun: only the cluster knows whether this server is a member. */
  readonly isCompleting: boolean;
}

export const JOIN_TABLE = `
    CREATE TABLE joining (id INTEGER PRIMARY KEY CHECK (id = 1), member TEXT NOT NULL, folder TEXT NOT NULL, addresses TEXT NOT NULL,
      certificate TEXT NOT NULL, completing INTEGER NOT NULL, place TEXT NOT NULL, config TEXT NOT NULL);
    `;

interface Row extends Omit<JoinRecord, 'addresses' | 'isCompleting'> {
  readonly addresses: string;
  readonly completing: number;
  readonly place: string;
  readonly config: string;
}

const rowOf = (connection: Connection): Row | undefined => connection.get<Row>('SELECT * FROM joining');

export function readJoinRecord(connection: Connection): JoinRecord | undefined {
  const row = rowOf(connection);
  if (row === undefined) return undefined;
  const { member, folder, addresses, certificate, completing } = row;
  return { member, folder, addresses: JSON.parse(addresses) as string[], certificate, isCompleting: completing === 1 };
}

/** @param before What to go back to. */
export function writeJoinRecord(
  connection: Connection,
  record: Omit<JoinRecord, 'isCompleting'>,
  before: Place,
  config: Readonly<Record<string, string>>,
): void {
  const addresses = Object.fromEntries(ADDRESS_KEYS.map((key) => [key, config[key] ?? '']));
  connection.run(
    'INSERT OR REPLACE INTO joining (id, member, folder, addresses, certificate, completing, place, config) VALUES (1, ?, ?, ?, ?, 0, ?, ?)',
    record.member,
    record.folder,
    JSON.stringify(record.addresses),
    record.certificate,
    JSON.stringify(before),
    JSON.stringify(addresses),
  );
}

/** Where the log was before, and the addresses. Undefined: nothing is recorded. */
export function beforeJoin(
  connection: Connection,
): { readonly place: Place; readonly config: Readonly<Record<string, string>> } | undefined {
  const row = rowOf(connection);
  return row === undefined
    ? undefined
    : { place: JSON.parse(row.place) as Place, config: JSON.parse(row.config) as Record<string, string> };
}
