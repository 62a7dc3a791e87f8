import { afterEach, expect, test } from '@jest/globals';
import { appendAudit, listAudit } from '@incus/db/repositories/access/audit.repository.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { until } from '../../../../../test/fixtures/until.js';

const DAY_MS = 24 * 3600_000;

let slice: DaemonSlice;
afterEach(() => slice.dispose());

const users = (): string[] =>
  slice.store.readNow((view) => listAudit(view, { after: 0, limit: 10_000, user: '' })).map(({ entry }) => entry.user);
const countOf = (user: string): number => users().filter((one) => one === user).length;

async function append(user: string, count: number, ageDays: number): Promise<void> {
  const by = { at: new Date(Date.now() - ageDays * DAY_MS).toISOString(), member: 'none', user, protocol: 'unix', address: '@' };
  const entry = { ...by, method: 'PUT', path: '/1.0', project: '', status: 200, objects: [], operation: '', revision: 1 };
  await slice.store.transaction(async (tx) => appendAudit(tx, new Map(Array.from({ length: count }, (_, at) => [`${user}-${at}`, entry]))));
}

test.each([
  ['the oldest records go, down to the limit', 10, 100],
  ['a flood removes no record of the last days', 500, 0],
])('audit.max_records: %s', async (_title, recent, left) => {
  slice = await DaemonSlice.start();
  await append('old', 2500, 30);
  await append('recent', recent, 1);
  await slice.listen();
  await slice.ok('PATCH', '/1.0', { config: { 'audit.max_records': '100' } });
  await until(() => countOf('old') <= left, 20_000, 'the old records to be removed');
  expect(countOf('recent')).toBe(recent);
  expect(users().length).toBeGreaterThanOrEqual(100);
});
