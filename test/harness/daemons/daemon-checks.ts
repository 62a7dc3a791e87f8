import type { ClusterMember } from '@incus/api/cluster/cluster.js';
import { checkHistory } from '../../simulation/linearizability.js';
import { until } from '../../fixtures/until.js';
import type { DaemonGroup, Machine } from './daemon-group.js';
import type { DaemonHistory } from './daemon-history.js';
import { problemsOfNames } from './names-history.js';

const WHOLE_MS = 120_000;
const OPERATIONS_MS = 60_000;
const TABLES_MS = 10_000;
const PROBLEMS_MAX = 30;
const FINAL = new Set([200, 400, 401]);
/** Everything that is replicated, as one text. What a member notes for itself is in another database. */
const DUMP = '/internal/sql?database=global';

/** Looks at a cluster that was left in peace: everything that is wrong with it and with what its clients saw. */
export async function problemsOfCluster(group: DaemonGroup, history: DaemonHistory): Promise<string[]> {
  await restoreAll(group);
  await until(() => isWhole(group), WHOLE_MS, 'every member to be operational for every member');
  const problems = await undecided(group, history);
  for (const collection of ['profiles', 'instances'] as const) problems.push(...(await lastRead(group, history, collection)));
  problems.push(...problemsOfNames(history.profiles), ...problemsOfNames(history.instances));
  if (checkHistory(history.registers) === 'not linearizable') problems.push('the registers are not linearizable');
  problems.push(...(await differences(group)), ...(await leftNotes(group)), ...history.surprises);
  for (const { name, daemon } of group.machines) problems.push(...daemon.ownEnds.map((end) => `${name} ${end}`));
  return problems.slice(0, PROBLEMS_MAX);
}

/** An evacuation whose restore was refused or broken off stays, as it should. */
async function restoreAll(group: DaemonGroup): Promise<void> {
  const { api } = group.of(0).daemon;
  const away = async (): Promise<string[]> =>
    (await api.get<ClusterMember[]>('/1.0/cluster/members?recursion=1').catch(() => []))
      .filter(({ status }) => ['Evacuated', 'Evacuating', 'Restoring'].includes(status))
      .map(({ server_name }) => server_name);
  const isUsed = async (): Promise<boolean> => {
    const names = await away();
    for (const name of names) {
      const body = { action: 'restore', mode: '' };
      const { operation } = await api.call('POST', `/1.0/cluster/members/${name}/state`, { body });
      if (operation !== '') await api.call('GET', `/1.0/operations/${operation}/wait?timeout=60`, { timeoutMs: WHOLE_MS });
    }
    return names.length === 0;
  };
  await until(isUsed, WHOLE_MS, 'every member to be in use again');
}

async function isWhole(group: DaemonGroup): Promise<boolean> {
  const views = await Promise.all(
    group.members.map(({ daemon }) => daemon.api.get<ClusterMember[]>('/1.0/cluster/members?recursion=1').catch(() => [])),
  );
  return views.every(
    (members) =>
      members.length === group.members.length && members.every(({ message, database }) => message === 'Fully operational' && database),
  );
}

/** Operations nobody knows the end of have one all the same: they are over, or their member has forgotten them. */
async function undecided(group: DaemonGroup, history: DaemonHistory): Promise<string[]> {
  const problems: string[] = [];
  const { api } = group.of(0).daemon;
  const deadline = performance.now() + OPERATIONS_MS;
  for (const { id, what, ended } of history.operations) {
    if (ended !== undefined) continue;
    let last = '';
    const isDecided = async (): Promise<boolean> => {
      const answer = await api.call('GET', `/1.0/operations/${id}`);
      const code = (answer.metadata as { readonly status_code?: number } | null)?.status_code ?? 0;
      last = `${answer.status} ${answer.error} ${code}`;
      return answer.status === 404 || FINAL.has(code);
    };
    await until(isDecided, Math.max(0, deadline - performance.now()), '').catch(() => problems.push(`${what}: ${id} has no end: ${last}`));
  }
  let running: string[] = [];
  const isQuiet = async (): Promise<boolean> => {
    const all = await api.get<Record<string, { id: string; class: string; description: string }[]>>('/1.0/operations?recursion=1');
    // A token that nobody used waits for its day.
    const work = (all['running'] ?? []).filter((operation) => operation.class !== 'token');
    running = work.map(({ id, description }) => `${id} (${description})`);
    return running.length === 0;
  };
  await until(isQuiet, OPERATIONS_MS, '').catch(() => problems.push(`operations still run: ${running.join()}`));
  return problems;
}

async function lastRead(group: DaemonGroup, history: DaemonHistory, collection: 'profiles' | 'instances'): Promise<string[]> {
  const seen = await Promise.all(
    group.members.map(async ({ daemon }) => {
      const begin = performance.now();
      const names = (await daemon.api.get<string[]>(`/1.0/${collection}`)).map((url) => url.split('/').at(-1) ?? '');
      const ours = names.filter((name) => /^[ip]\d+$/.test(name)).toSorted();
      history[collection].read(begin, ours);
      return ours.join();
    }),
  );
  return seen.every((one) => one === seen[0]) ? [] : [`members list different ${collection}:\n${seen.join('\n')}`];
}

/** The same to everybody who asks, and the same tables. */
async function differences(group: DaemonGroup): Promise<string[]> {
  const problems: string[] = [];
  for (const path of ['/1.0/instances?recursion=1', '/1.0/profiles?recursion=1', '/1.0/storage-pools/default']) {
    const texts = await everywhere(group, (api) => api.get<unknown>(path));
    if (texts.some((text) => text !== texts[0])) problems.push(`members differ about ${path}: ${firstDifference(texts)}`);
  }
  const instances = await group.of(0).daemon.api.get<{ name: string; status: string }[]>('/1.0/instances?recursion=1');
  for (const { name, status } of instances)
    if (!['Running', 'Stopped', 'Frozen'].includes(status)) problems.push(`instance ${name} is ${status} in a healed cluster`);
  let tables: string[] = [];
  // Members still write now and then, such as records of the audit log. What differs for good is a fault.
  const areSame = async (): Promise<boolean> => {
    tables = await everywhere(group, (api) => api.get<unknown>(DUMP));
    return tables.every((text) => text === tables[0]);
  };
  await until(areSame, TABLES_MS, '').catch(() => problems.push(`the tables differ: ${firstDifference(tables)}`));
  return problems;
}

function firstDifference(texts: readonly string[]): string {
  const [one = '', ...others] = texts;
  const other = others.find((text) => text !== one) ?? '';
  let at = 0;
  while (one[at] === other[at]) at++;
  return [one, other].map((text) => text.slice(Math.max(0, at - 150), at + 150)).join(' <> ');
}

/** What members note before they begin something is crossed out when it is over, or was undone. */
async function leftNotes(group: DaemonGroup): Promise<string[]> {
  const notes = await everywhere(group, async (api) => {
    const answer = await api.call('POST', '/internal/sql', { body: { database: 'local', query: 'SELECT * FROM volume_intents' } });
    return answer.metadata;
  });
  return notes.flatMap((text, at) => (/"rows":\[\[/i.test(text) ? [`member ${at + 1} left notes: ${text}`] : []));
}

const everywhere = (group: DaemonGroup, ask: (api: Machine['daemon']['api']) => Promise<unknown>): Promise<string[]> =>
  Promise.all(group.members.map(async ({ daemon }) => JSON.stringify(await ask(daemon.api))));
