import { schemaVersion } from '../migrations/migrate.js';
import type { Connection } from '../sqlite/connection.js';
import type { StoreRules } from './rules.js';
import type { Commit, Revision } from './store.types.js';
import { decodeOutcome, encodeOutcome, type Outcome } from './write-set.js';

/** Small commits can pass the limit by 16 MiB between two checks. */
export const HISTORY_BYTES = { max: 64 * 1024 * 1024, small: 32 * 1024, checkedEvery: 512 };
/** An older member could not read an empty outcome in a snapshot. */
const EMPTY_OUTCOMES_SCHEMA = 24;

/**
 * The last transactions, kept in the replica itself so that every member has the same ones, snapshots included. They
 * recognize what was proposed twice, and let watchers catch up. Refused write-sets are remembered as long: one that was
 * proposed twice must not be certified the second time, when its transaction may long have run again.
 */
export function createHistory(connection: Connection): void {
  connection.run('CREATE TABLE commits (revision INTEGER PRIMARY KEY NOT NULL, id TEXT NOT NULL UNIQUE, outcome TEXT NOT NULL)');
  connection.run('CREATE TABLE refusals (id TEXT PRIMARY KEY NOT NULL, revision INTEGER NOT NULL) WITHOUT ROWID');
  connection.run('CREATE INDEX refusals_revision_idx ON refusals (revision)');
}

export function remember(connection: Connection, revision: Revision, id: string, outcome: Outcome, rules: StoreRules): void {
  const name = rules.nameOf(id, revision, 'certified');
  const text = encodeOutcome(outcome);
  connection.run('INSERT INTO commits (revision, id, outcome) VALUES (?, ?, ?)', revision, name, text);
  connection.run('DELETE FROM commits WHERE revision <= ?', revision - rules.historyRevisions);
  if (text.length > HISTORY_BYTES.small || revision % HISTORY_BYTES.checkedEvery === 0) forgetOldOutcomes(connection, revision);
}

/** The ids stay, because certification needs them. */
function forgetOldOutcomes(connection: Connection, newest: Revision): void {
  if (schemaVersion(connection) < EMPTY_OUTCOMES_SCHEMA) return;
  connection.run(
    `UPDATE commits SET outcome = '' WHERE revision < ? AND octet_length(outcome) > 0 AND revision <= (
       SELECT max(revision) FROM (SELECT revision, sum(octet_length(outcome)) OVER (ORDER BY revision DESC) AS bytes FROM commits)
       WHERE bytes > ?)`,
    ...[newest, HISTORY_BYTES.max],
  );
}

/** @param revision The one it was refused at. */
export function refuse(connection: Connection, revision: Revision, id: string, rules: StoreRules): void {
  connection.run('INSERT OR IGNORE INTO refusals (id, revision) VALUES (?, ?)', rules.nameOf(id, revision, 'refused'), revision);
  connection.run('DELETE FROM refusals WHERE revision <= ?', revision - rules.historyRevisions);
}

export function judgedBefore(connection: Connection, id: string): 'certified' | 'refused' | undefined {
  if (connection.get('SELECT 1 FROM commits WHERE id = ?', id) !== undefined) return 'certified';
  return connection.get('SELECT 1 FROM refusals WHERE id = ?', id) === undefined ? undefined : 'refused';
}

/** @returns Undefined when some of them are forgotten. */
export function commitsAfter(connection: Connection, from: Revision, upTo: Revision): Commit[] | undefined {
  const rows = connection.all<{ revision: number; outcome: string }>(
    'SELECT revision, outcome FROM commits WHERE revision > ? AND revision <= ? ORDER BY revision',
    from,
    upTo,
  );
  if (rows.length !== Math.max(0, upTo - from) || rows[0]?.outcome === '') return undefined;
  return rows.map((row) => ({ revision: row.revision, ...decodeOutcome(row.outcome) }));
}
