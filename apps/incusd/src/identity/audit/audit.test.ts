import { createHash } from 'node:crypto';
import { appendFileSync, readFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { type AuditEntry, type AuditRecord, auditText } from '@incus/api/access/audit.js';
import { pruneAudit } from '@incus/db/repositories/access/audit.repository.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { until } from '../../../../../test/fixtures/until.js';
import { confirmed } from '../../../../../test/fixtures/confirmed-time.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
});
afterAll(() => slice.dispose());

const records = (query = 'after=0&limit=1000'): Promise<AuditRecord[]> => slice.ok('GET', `/1.0/x-audit?${query}`);
const find = async (wanted: Partial<AuditEntry>): Promise<AuditEntry> => {
  const isIt = ({ entry }: AuditRecord): boolean =>
    Object.entries(wanted).every(([field, value]) => entry[field as keyof AuditEntry] === value);
  let found: AuditRecord | undefined;
  await until(async () => (found = (await records()).find(isIt)) !== undefined, 5000, `a record with ${JSON.stringify(wanted)}`);
  return found!.entry;
};
/** As somebody would who has nothing but the records. */
function isIntact(all: readonly AuditRecord[]): boolean {
  return all.every(({ id, hash, entry }, at) => {
    const text = auditText(all[at - 1]?.hash ?? '', JSON.stringify(entry));
    return id === at + 1 && hash === createHash('sha256').update(text).digest('hex');
  });
}

test('every change has a record: who, what, on which object, and how it ended', async () => {
  await slice.addPool();
  await slice.ok('POST', '/1.0/projects', { name: 'web', config: { 'features.profiles': 'false' } });
  await slice.ask('PATCH', '/1.0/projects/web?access_token=hidden', { config: { 'user.password': 'hidden' } });
  const answer = await slice.ask('POST', '/1.0/instances?project=web', { name: 'one', source: { type: 'none' } });
  expect(await slice.outcome(answer)).toBe('');
  await slice.ask('DELETE', '/1.0/projects/none');
  await slice.ask('GET', '/1.0/projects/none');
  const operation = answer.operation.split('/').at(-1) ?? '';
  expect(await find({ method: 'POST', path: '/1.0/projects' })).toMatchObject({
    ...{ user: userInfo().username, protocol: 'unix', address: '@', status: 201, objects: ['/1.0/projects/web'] },
  });
  expect(await find({ method: 'POST', path: '/1.0/instances' })).toMatchObject({ project: 'web', status: 202, operation });
  expect(await find({ method: 'DONE', operation })).toMatchObject({ status: 200, objects: ['/1.0/instances/one?project=web'] });
  expect(await find({ method: 'DELETE' })).toMatchObject({ path: '/1.0/projects/none', status: 404 });
  const all = await records();
  expect(all.some(({ entry }) => entry.method === 'GET')).toBe(false);
  expect(JSON.stringify(all)).not.toContain('hidden');
  expect(isIntact(all)).toBe(true);
  expect(
    isIntact(all.map((it) => ({ ...it, entry: { ...it.entry, user: it.entry.method === 'DELETE' ? 'nobody' : it.entry.user } }))),
  ).toBe(false);
  expect((await records('limit=2')).map(({ id }) => id)).toEqual([all.length - 1, all.length]);
  expect((await records('before=4&limit=2')).map(({ id }) => id)).toEqual([2, 3]);
  expect(await records('after=0&user=nobody')).toEqual([]);
  expect((await slice.ask('GET', '/1.0/x-audit?limit=many')).error).toContain('Invalid limit "many"');
});

test('refused requests of known callers have one, those of strangers none', async () => {
  await slice.listen();
  const [known, stranger] = [await slice.client('known'), await slice.client('stranger')];
  const certificate = known.certificate.certificate.replaceAll(/-----[^-]+-----|\s/g, '');
  await slice.ok('POST', '/1.0/certificates', { type: 'client', name: 'known', certificate, restricted: true, projects: ['web'] });
  expect((await slice.askTls(stranger, 'DELETE', '/1.0/projects/web')).status).toBe(403);
  // Served to strangers, because a token may come with it.
  await slice.askTls(stranger, 'POST', '/1.0/certificates', { type: 'client', trust_token: 'wrong' });
  expect(readFileSync(join(slice.dir, 'database/audit.pending'), 'utf8')).not.toContain('"protocol":""');
  expect((await slice.askTls(known, 'DELETE', '/1.0/projects/web')).status).toBe(403);
  expect(await find({ user: known.certificate.fingerprint })).toMatchObject({ protocol: 'tls', address: '127.0.0.1', status: 403 });
  expect((await records()).filter(({ entry }) => entry.status === 403)).toHaveLength(1);
});

test('what a killed daemon had not stored is stored by the next one, once', async () => {
  const file = join(slice.dir, 'database/audit.pending');
  const last = (await records('limit=1'))[0]!;
  await slice.stop();
  expect(readFileSync(file, 'utf8')).toBe('');
  const left = { ...last.entry, path: '/1.0/left', status: 0 };
  // Begun and ended, begun only, and cut off by the end of the power.
  const lines = [
    ['a', left],
    ['a', { ...left, status: 200 }],
    ['b', { ...left, path: '/1.0/cut' }],
  ].map((line) => JSON.stringify(line));
  appendFileSync(file, `${lines.join('\n')}\n["c",{"at`);
  slice = await DaemonSlice.start(slice.dir);
  expect(await find({ path: '/1.0/left' })).toMatchObject({ status: 200 });
  expect(await find({ path: '/1.0/cut' })).toMatchObject({ status: 0 });
  await slice.stop();
  appendFileSync(file, `${lines.join('\n')}\n`);
  slice = await DaemonSlice.start(slice.dir);
  await slice.ok('POST', '/1.0/projects', { name: 'after' });
  await find({ path: '/1.0/projects', status: 201 });
  const all = await records();
  expect(all.filter(({ entry }) => entry.path === '/1.0/left')).toHaveLength(1);
  expect(isIntact(all)).toBe(true);
});

test('old records go, but never the newest', async () => {
  const all = await records();
  const gone = await slice.store.transaction(async (tx) =>
    pruneAudit(tx, { nowMs: confirmed(Date.parse(all[3]!.entry.at)), keptMs: 0, latestMs: Date.now() }, 1000),
  );
  expect(gone).toEqual({ id: 3, hash: all[2]!.hash });
  expect((await records())[0]).toEqual(all[3]);
  await slice.store.transaction(async (tx) => pruneAudit(tx, { nowMs: confirmed(Date.now() + 1), keptMs: 0, latestMs: Date.now() }, 1000));
  expect(await records()).toEqual([all.at(-1)]);
});

test('a daemon removes what is older than the retention, and records that', async () => {
  const kept = (await records()).at(-1)!;
  await slice.ok('PATCH', '/1.0', { config: { 'audit.retention': '1S' } });
  await until(async () => (await records()).length > 1, 5000, 'a record that can stay');
  await slice.stop();
  slice = await DaemonSlice.start(slice.dir);
  await until(() => Date.now() - Date.parse(kept.entry.at) > 1000, 5000, 'the record to be old');
  await slice.ok('POST', '/1.0/projects', { name: 'newest' });
  // The daemon may prune again at any time, so everything is read from one answer.
  let left: AuditRecord[] = [];
  await until(async () => (left = await records())[0]!.id > kept.id, 5000, 'the old record to be removed');
  const pruned = left.findLast(({ entry }) => entry.method === 'PRUNE');
  expect(pruned?.entry.objects).toEqual([expect.stringMatching(new RegExp(`^${left[0]!.id - 1}:[0-9a-f]{64}$`))]);
});
