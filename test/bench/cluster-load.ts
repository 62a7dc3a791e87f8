import type { Instance } from '@incus/api/instances/instance.js';
import type { DaemonGroup, Machine } from '../harness/daemons/daemon-group.js';
import { callers, type Measured } from './store-measure.js';

const LIST_CALLS = 30;
/** Instances are made by so many clients at once. */
const MAKERS = 12;
/** Filling a slow cluster ends here: fewer are measured then, and the report says how many. */
const FILL_MS = 300_000;
const CALM_MS = 60_000;

export async function leaderAndFollower(group: DaemonGroup): Promise<{ readonly leader: Machine; readonly follower: Machine }> {
  const leader = await group.leader();
  const follower = group.members.find((member) => member !== leader);
  if (leader === undefined || follower === undefined) throw new Error('nobody leads');
  return { leader, follower };
}

/** Profile writes, each client its own profile. */
export async function writeThrough(
  group: DaemonGroup,
  through: 'leader' | 'follower',
  clients: number,
  seconds: number,
): Promise<Measured> {
  const { daemon } = (await leaderAndFollower(group))[through];
  for (let client = 0; client < clients; client++) await daemon.api.call('POST', '/1.0/profiles', { body: { name: `w${client}` } });
  let count = 0;
  const write = async (client: number): Promise<void> => {
    const body = { description: `${++count}`, config: {}, devices: {} };
    const { status, error } = await daemon.api.call('PUT', `/1.0/profiles/w${client}`, { body });
    if (status !== 200) throw new Error(`a write was answered with ${status} ${error}`);
  };
  await callers(clients, 1, write);
  return callers(clients, seconds, write);
}

/** Instances without an image, until so many are there. @returns How many are. */
export async function fillWithInstances(group: DaemonGroup, count: number): Promise<number> {
  let there = (await group.of(0).daemon.api.get<string[]>('/1.0/instances')).length;
  let next = there;
  const deadline = performance.now() + FILL_MS;
  await Promise.all(
    Array.from({ length: MAKERS }, async (_, maker) => {
      const member = group.members[maker % group.members.length];
      while (member !== undefined && next < count && performance.now() < deadline) {
        const name = `c${next++}`;
        const body = { name, type: 'container', source: { type: 'none' } };
        const { api } = member.daemon;
        const asked = await api.call('POST', `/1.0/instances?target=${member.name}`, { body, timeoutMs: CALM_MS });
        const ended = await api.call('GET', `/1.0/operations/${asked.operation}/wait`, { timeoutMs: CALM_MS });
        if (asked.status !== 202 || ended.error !== '') throw new Error(`${name} was not made: ${asked.error}${ended.error}`);
        there++;
      }
    }),
  );
  return there;
}

const ROWS_AT_ONCE = 250;
const COLUMNS = 'architecture, type, creation_date, description, project_id';

/**
 * Rows of instances like the first one, spread over all members, until so many are there: through the API every one of
 * them costs each member a dozen transactions, and what is measured afterwards only reads.
 */
export async function copyInstances(group: DaemonGroup, count: number): Promise<number> {
  const there = await fillWithInstances(group, group.members.length);
  for (let from = there; from < count; from += ROWS_AT_ONCE) {
    const to = Math.min(from + ROWS_AT_ONCE, count);
    await runSql(
      group,
      `WITH RECURSIVE numbers (n) AS (SELECT ${from} UNION ALL SELECT n + 1 FROM numbers WHERE n < ${to - 1}),
        members AS (SELECT id, ROW_NUMBER() OVER (ORDER BY id) - 1 AS at FROM nodes)
      INSERT INTO instances (node_id, name, ${COLUMNS})
        SELECT members.id, 'r' || n, ${COLUMNS} FROM numbers JOIN members ON at = n % ${group.members.length} JOIN instances ON name = 'c0'`,
    );
    const copies = `copy.name IN (${Array.from({ length: to - from }, (_, at) => `'r${from + at}'`).join()})`;
    for (const [table, columns] of [
      ['instances_config', 'key, value'],
      ['instances_profiles', 'profile_id, apply_order'],
    ] as const) {
      await runSql(
        group,
        `INSERT INTO ${table} (instance_id, ${columns}) SELECT copy.id, ${columns} FROM instances AS copy JOIN ${table}
          ON instance_id = (SELECT id FROM instances WHERE name = 'c0') WHERE ${copies}`,
      );
    }
  }
  return (await group.of(0).daemon.api.get<string[]>('/1.0/instances')).length;
}

async function runSql(group: DaemonGroup, query: string): Promise<void> {
  const { daemon } = group.of(0);
  const { status, error } = await daemon.api.call('POST', '/internal/sql', { body: { database: 'global', query }, timeoutMs: CALM_MS });
  if (status !== 200) throw new Error(`${query.slice(0, 60)}: ${status} ${error}`);
}

export interface Listing {
  readonly member: string;
  readonly measured: Measured;
}

/** `recursion=2`, what `incus list` asks for, and `recursion=1`, through each member. */
export async function listThrough(group: DaemonGroup, expected: number): Promise<Listing[]> {
  const leader = await group.leader();
  const listings: Listing[] = [];
  for (const member of group.members) {
    const list = async (): Promise<void> => {
      const seen = await member.daemon.api.get<Instance[]>('/1.0/instances?recursion=1', CALM_MS);
      if (seen.length !== expected) throw new Error(`${seen.length} instances are listed instead of ${expected}`);
    };
    await list();
    const times: number[] = [];
    for (let call = 0; call < LIST_CALLS; call++) {
      const begun = performance.now();
      await list();
      times.push(performance.now() - begun);
    }
    times.sort((a, b) => a - b);
    const at = (share: number): number => times[Math.floor((times.length - 1) * share)] ?? Number.NaN;
    const measured = { perSecond: 1000 / at(0.5), p50: at(0.5), p99: at(0.95) };
    listings.push({ member: member === leader ? 'leader' : 'follower', measured });
  }
  return listings;
}
