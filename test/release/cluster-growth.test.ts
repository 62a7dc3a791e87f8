/** The gate for what members send to each other. It counts entries and bytes, as `growth.test.ts` counts the steps of SQLite. */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { ClusterMember } from '@incus/api/cluster/cluster.js';
import type { Operation } from '@incus/api/server/operation.js';
import { isFinalStatus } from '@incus/api/values/envelope.js';
import { IncusClient } from '@incus/client/incus-client.js';
import { UnixTransport } from '@incus/client/unix-transport.js';
import { FakeCluster } from '../fixtures/fake-cluster.js';
import { cloneStatements } from '../fixtures/growth/cloned-rows.js';
import { CHANGES, DEVICES, type Request } from '../fixtures/growth/object-lives.js';
import { SentBytes } from '../fixtures/growth/sent-bytes.js';
import { until } from '../fixtures/until.js';

const FEW = 20;
const MANY = 2020;
/** The ID of each further instance alone would take 9 bytes. Heartbeats add 3 kB in a second. */
const SENT_MORE_MAX = 6 * (MANY - FEW);
/** IDs and times vary in length. */
const WRITTEN_MORE_MAX = 500;

/** It asks the other members about each instance, and so shows that the count works. */
const CONTROL = 'list the instances';

interface Counts {
  readonly entries: number;
  /** What the entries change and announce. What they have read is part of `sent`. */
  readonly written: number;
  readonly sent: number;
}

let cluster: FakeCluster;
let sent: SentBytes;
const clients: IncusClient[] = [];

const at = (member: number): IncusClient => clients[member - 1]!;

async function done(member: number, ...[method, path, body]: Request): Promise<void> {
  const { envelope } = await at(member).call<Operation>(method, path, { body });
  if (envelope.type !== 'async') return;
  const { value } = await at(member).get<Operation>(`/1.0/operations/${envelope.metadata.id}/wait`);
  expect([path, value.err]).toEqual([path, '']);
}

async function sql(query: string): Promise<number[]> {
  const { envelope } = await at(1).post<{ Results: { rows: number[][] | null }[] }>('/internal/sql', { database: 'global', query });
  return envelope.metadata.Results[0]?.rows?.[0] ?? [];
}

/** Without the records of the audit log, which are written together after some time. */
async function countsOf(work: () => Promise<unknown>): Promise<Counts> {
  const [revision] = await sql('SELECT max(revision) FROM commits');
  sent.take();
  await work();
  const [entries = 0, written = 0] = await sql(
    `SELECT count(*), total(length(outcome)) FROM commits WHERE revision > ${revision} AND outcome NOT LIKE '%audit_log%'`,
  );
  return { entries, written, sent: sent.take() };
}

/** The lower counts of two runs, because a timer may ring or a block of IDs may end during one. */
async function measure(): Promise<Map<string, Counts>> {
  const least = new Map<string, Counts>();
  const keep = (name: string, counts: Counts): void => {
    const other = least.get(name) ?? counts;
    const lower = (key: keyof Counts): number => Math.min(counts[key], other[key]);
    least.set(name, { entries: lower('entries'), written: lower('written'), sent: lower('sent') });
  };
  for (let run = 0; run < 2; run++) {
    for (const [name, [method, path, body]] of Object.entries(CHANGES)) {
      // Through m1, for objects on m2.
      const isPlaced = name === 'create an instance' || name === 'copy it' || name === 'create a volume';
      keep(name, await countsOf(() => done(1, method, isPlaced ? `${path}?target=m2` : path, body)));
    }
    keep(CONTROL, await countsOf(() => at(1).get('/1.0/instances?recursion=1&all-projects=true')));
  }
  return least;
}

async function addUnrelated(from: number, to: number): Promise<void> {
  for (let first = from; first < to; first += 500) {
    const clones = { model: 'model', from: first, to: Math.min(to, first + 500), project: 't.project_id', node: '1 + n % 3' };
    await sql(cloneStatements(clones).join(';'));
  }
  for (const client of clients) await client.get('/1.0/profiles/default');
}

beforeAll(async () => {
  cluster = await FakeCluster.start('growth', 3);
  for (const member of [1, 2, 3]) clients.push(new IncusClient(new UnixTransport(join(cluster.member(member).dir, 'unix.socket'))));
  const { value: members } = await at(1).get<ClusterMember[]>('/1.0/cluster/members?recursion=1');
  sent = new SentBytes(members.map(({ url }) => Number(new URL(url).port)));
  await done(1, 'POST', '/1.0/storage-pools', { name: 'pool', driver: 'dir' });
  await done(1, 'POST', '/1.0/networks', {
    name: 'mesh',
    type: 'mesh',
    config: { 'ipv4.address': '10.64.0.1/16', 'ipv6.address': 'none' },
  });
  await done(1, 'POST', '/1.0/projects', { name: 'theirs' });
  await done(2, 'POST', '/1.0/instances?project=theirs&target=m2', { name: 'model', source: { type: 'none' }, devices: DEVICES });
  await done(2, 'POST', '/1.0/instances?target=m2', { name: 'loud', source: { type: 'none' }, devices: DEVICES, start: true });
}, 600_000);

afterAll(async () => {
  for (const client of clients) client.close();
  await cluster.dispose();
});

const LOUD = 100_000;

/** An operation on m2 that has its environment in each of its events. @returns What the members have sent meanwhile. */
async function sentForLoudOperation(): Promise<number> {
  sent.take();
  const exec = { command: ['true'], 'wait-for-websocket': true, environment: { TEXT: 'x'.repeat(LOUD) } };
  const { envelope } = await at(2).post<Operation>('/1.0/instances/loud/exec', exec);
  await at(2).delete(envelope.operation);
  return sent.take();
}

test('events go to a member only while it has a listener, which misses none', async () => {
  const untilQuiet = () => until(async () => (await sentForLoudOperation()) < LOUD, 60_000, 'the events to stay on their member', 500);
  // The members listen for some seconds after the operations of the set-up.
  await untilQuiet();
  const stream = await at(1).events({ types: ['operation'] });
  const heard: Operation[] = [];
  stream.on('event', ({ metadata }) => heard.push(metadata as Operation));
  expect(await sentForLoudOperation()).toBeGreaterThan(LOUD);
  await until(() => heard.some(({ status_code }) => isFinalStatus(status_code)), 10_000, 'the end of the operation');
  expect(heard[0]?.status).toBe('Pending');
  expect(new Set(heard.map(({ id }) => id)).size).toBe(1);
  stream.close();
  await untilQuiet();
}, 180_000);

test('a request about one object does not write or send more when the cluster has more unrelated instances', async () => {
  await addUnrelated(0, FEW);
  const few = await measure();
  await addUnrelated(FEW, MANY);
  const growing: Record<string, object> = {};
  for (const [name, many] of await measure()) {
    const before = few.get(name)!;
    const grows =
      many.entries > before.entries || many.written > before.written + WRITTEN_MORE_MAX || many.sent > before.sent + SENT_MORE_MAX;
    if (grows) growing[name] = { few: before, many };
  }
  expect(few.get('change a key')?.entries).toBeGreaterThan(0);
  expect(growing).toEqual({ [CONTROL]: expect.anything() });
}, 600_000);
