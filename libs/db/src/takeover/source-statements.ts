/** Statements that the source's own daemon runs. */

/** LXD runs this when it starts, and fails with the name of the table that it misses. */
export const TAKEN_OVER_PATCH = 'SELECT * FROM "This server was taken over by Incus. To restore it, run: lxd-to-incus --back";\n';

/**
 * Members exchange their reports and the plan through this table in the database of the source's cluster. Its configuration would not
 * do: each daemon serves a cached copy that misses concurrent changes, and a change that fails resets all other keys.
 */
export const ROUND_TABLE = 'takeover_round';
const PLAN_KEY = 'plan';

/** The source takes no parameters, and splits statements at every semicolon. */
const encode = (text: string): string => `'${Buffer.from(text).toString('base64')}'`;
export const decodeRoundValue = (text: string): unknown => JSON.parse(Buffer.from(text, 'base64').toString());

const insert = (key: string, value: unknown, onConflict: 'REPLACE' | 'IGNORE'): string =>
  `INSERT OR ${onConflict} INTO ${ROUND_TABLE} (key, value) VALUES (${encode(key)}, ${encode(JSON.stringify(value))})`;

/** Each is safe to repeat. The first plan that is written stays. */
export const ROUND_SQL = {
  create: `CREATE TABLE IF NOT EXISTS ${ROUND_TABLE} (key TEXT PRIMARY KEY, value TEXT NOT NULL)`,
  drop: `DROP TABLE IF EXISTS ${ROUND_TABLE}`,
  readReports: `SELECT value FROM ${ROUND_TABLE} WHERE key != ${encode(PLAN_KEY)}`,
  readPlan: `SELECT value FROM ${ROUND_TABLE} WHERE key = ${encode(PLAN_KEY)}`,
  writeReport: (member: string, report: unknown): string => insert(`member ${member}`, [member, report], 'REPLACE'),
  writePlan: (plan: unknown): string => insert(PLAN_KEY, plan, 'IGNORE'),
} as const;
