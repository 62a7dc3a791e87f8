import { appendFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import { Fault, notFound } from '@incus/base/fault.js';
import type { EndedOperation } from '@incus/api/server/operation.js';
import { DaemonSlice } from '../../../../../../test/fixtures/daemon-slice.js';
import { RoleHolder } from '../../../../../../test/fixtures/role-holder.js';
import { until } from '../../../../../../test/fixtures/until.js';
import { type OperationSpec, RefusedWork } from '../operation.js';
import { OperationsService } from '../operations.service.js';
import { HistoryFiles } from './history-files.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.listen();
  await slice.addPool();
});
afterEach(() => void jest.restoreAllMocks());
afterAll(() => slice.dispose());

const begin = (spec: Partial<OperationSpec>) =>
  slice.get(OperationsService).begin(undefined, { description: 'Testing', project: 'default', ...spec });

async function ended(spec: Partial<OperationSpec> = {}): Promise<string> {
  const operation = begin(spec);
  await operation.done;
  return operation.id;
}

async function restart(): Promise<void> {
  await slice.stop();
  slice = await DaemonSlice.start(slice.dir);
}

const listed = async (query = '', by: Pick<RoleHolder, 'ask'> = slice): Promise<EndedOperation[]> =>
  (await by.ask('GET', `/1.0/x-operations?${query}`)).metadata;
const idsIn = async (...request: Parameters<typeof listed>): Promise<string[]> => (await listed(...request)).map(({ id }) => id);
const fileNames = (): string[] => readdirSync(join(slice.dir, 'database', 'operations'));

test('the history has who, what, when and the outcome, the latest first, in pages', async () => {
  await slice.outcome(await slice.ask('POST', '/1.0/instances', { name: 'one', source: { type: 'none' } }));
  const failed = await ended({ run: () => Promise.reject(notFound('No such thing')) });
  for (let at = 0; at < 5; at++) await ended();
  const all = await listed();
  expect(all).toHaveLength(7);
  expect(all.at(-1)).toMatchObject({
    ...{ description: 'Creating instance', status: 'Success', resources: { instances: ['/1.0/instances/one'] } },
    ...{ x_project: 'default', x_requestor: { protocol: 'unix' }, x_interrupted: false },
  });
  expect(await listed('status=failure')).toMatchObject([{ id: failed, err: 'No such thing', x_requestor: null }]);
  const first = await listed('limit=3');
  expect([...first, ...(await listed(`before=${first[2]?.updated_at}/${first[2]?.id}`))]).toEqual(all);
});

test.each(['limit=0', 'limit=1001', 'limit=x', 'status=running', 'before=yesterday', 'before=2026-13-45', 'before=2026-02-31'])(
  '%s is refused',
  async (query) => {
    expect(await slice.ask('GET', `/1.0/x-operations?${query}`)).toMatchObject({ status: 400, error: expect.stringMatching(/^Invalid /) });
  },
);

test('no secret reaches the disk', async () => {
  const metadata = { fds: { 0: 'hidden-fd' }, secret: 'hidden-secret', environment: { A: 'hidden-value' }, command: ['x', 'hidden-word'] };
  const failure = new Fault('internal', 'hidden-fd hidden-secret hidden-value hidden-word https://u:hidden@host/?s=hidden');
  const id = await ended({
    metadata: { ...metadata, unknown: 'hidden', return: 3 },
    secrets: ['hidden-word'],
    run: () => Promise.reject(failure),
  });
  begin({ class: 'token', description: 'hidden token' }).cancel();
  expect(await slice.ok('GET', `/1.0/x-operations/${id}`)).toMatchObject({
    err: '*** *** *** *** https://***@host/?***',
    metadata: { return: 3 },
  });
  expect(
    fileNames()
      .map((name) => slice.file('database', 'operations', name))
      .join(),
  ).not.toContain('hidden');
});

test('access follows a renamed project, and ends for a deleted one although its name is used again', async () => {
  await slice.ok('POST', '/1.0/projects', { name: 'old' });
  const id = await ended({ project: 'old' });
  const others = [await ended({ project: 'old', isConfidential: true }), await ended({ project: '' })];
  const first = await RoleHolder.trusted(slice, 'first', { restricted: true, projects: ['old'] });
  expect(await idsIn('all-projects=true', first)).toEqual([id]);
  for (const other of others) expect((await first.ask('GET', `/1.0/x-operations/${other}`)).status).toBe(404);

  await slice.outcome(await slice.ask('POST', '/1.0/projects/old', { name: 'new' }));
  await slice.ok('POST', '/1.0/projects', { name: 'old' });
  const second = await RoleHolder.trusted(slice, 'second', { restricted: true, projects: ['old'] });
  expect(await listed('project=new', first)).toMatchObject([{ id, x_project: 'new' }]);
  expect(await idsIn('all-projects=true', second)).toEqual([]);

  const last = await ended({ project: 'old' });
  await slice.ok('DELETE', '/1.0/projects/old');
  await restart();
  await slice.ok('POST', '/1.0/projects', { name: 'old' });
  const third = await RoleHolder.trusted(slice, 'third', { restricted: true, projects: ['old'] });
  for (const path of [`x-operations/${last}`, `operations/${last}`, `operations/${last}/wait`])
    expect((await third.ask('GET', `/1.0/${path}`)).status).toBe(404);
  expect(await idsIn('project=old')).not.toContain(last);
  expect(await idsIn('all-projects=true')).toContain(last);
});

test('a role on one instance sees its own operations, and a colleague does not learn who ran them', async () => {
  const owner = await RoleHolder.withRoles(slice, 'owner', { role: 'operator', type: 'instance', name: 'one' });
  const colleague = await RoleHolder.withRoles(slice, 'colleague', { role: 'user', type: 'project', name: 'default' });
  expect(await owner.errorOf('POST', '/1.0/instances/one/snapshots', { name: 'own' })).toBe('');
  const own = await listed('', owner);
  expect(own).toMatchObject([{ x_requestor: { username: owner.client.certificate.fingerprint } }]);
  expect(await listed('limit=1', colleague)).toEqual([{ ...own[0], x_requestor: null }]);
});

test('the next daemon answers for ended and interrupted operations for a minute, despite a damaged file', async () => {
  const ids = [
    await ended({ run: async (operation) => operation.updateMetadata({ fingerprint: 'abc', return: 0 }) }),
    await ended({ metadata: { return: 127 }, run: () => Promise.reject(new RefusedWork('Command not found')) }),
    await ended({ run: () => Promise.reject(notFound('Image not found')) }),
  ];
  const pushed = await ended({ metadata: { secret: 'right' } });
  const interrupted = begin({ run: () => new Promise(() => undefined) }).id;
  const answers = (): Promise<unknown[]> =>
    Promise.all(
      ids
        .flatMap((id) => [id, `${id}/wait`])
        .map(async (path) => ({ ...(await slice.ask('GET', `/1.0/operations/${path}`)), headers: {} })),
    );
  const before = await answers();
  expect(await idsIn()).not.toContain(interrupted);
  for (const name of fileNames()) appendFileSync(join(slice.dir, 'database', 'operations', name), `\n\0\0\n${ids[0]} {}\n${ids[1]} {"oper`);
  await restart();

  expect(await answers()).toEqual(before);
  expect(await slice.ok('GET', '/1.0/operations')).toEqual({});
  expect(await slice.ok('GET', `/1.0/operations/${interrupted}`)).toMatchObject({ status: 'Failure', status_code: 400 });
  expect((await slice.ask('GET', `/1.0/operations/${interrupted}/wait`)).error).toMatch(/^Interrupted: /);
  const stranger = await slice.client('stranger');
  const waitWith = (secret: string) => slice.askTls(stranger, 'GET', `/1.0/operations/${pushed}/wait?secret=${secret}`);
  expect((await waitWith('right')).metadata).toMatchObject({ status: 'Success' });
  expect([(await waitWith('wrong')).status, (await waitWith('')).status]).toEqual([404, 403]);

  const now = performance.now.bind(performance);
  jest.spyOn(performance, 'now').mockImplementation(() => now() + 61_000);
  expect((await slice.ask('GET', `/1.0/operations/${ids[0]}`)).status).toBe(404);
  expect((await listed('status=failure')).find(({ id }) => id === interrupted)).toMatchObject({ x_interrupted: true });
});

test('too many searches get 429, while the clients of the last daemon are answered from one reading', async () => {
  const id = await ended();
  await restart();
  const { newestFirst } = HistoryFiles.prototype;
  let release = (): void => undefined;
  const released = new Promise<void>((resolve) => (release = resolve));
  const readings = jest.spyOn(HistoryFiles.prototype, 'newestFirst').mockImplementation(async function* (this: HistoryFiles) {
    if (readings.mock.calls.length <= 2) await released;
    yield* newestFirst.call(this);
  });
  const statusOf = async (path: string): Promise<number> => (await slice.ask('GET', `/1.0/${path}`)).status;
  const searches = Array.from({ length: 9 }, (_, at) => statusOf(at % 2 === 0 ? 'x-operations' : `x-operations/${id}`));
  expect(await Promise.race(searches)).toBe(429);
  const waits = await Promise.all(Array.from({ length: 30 }, () => statusOf(`operations/${id}/wait`)));
  expect([new Set(waits), readings.mock.calls.length]).toEqual([new Set([200]), 3]);
  release();
  expect((await Promise.all(searches)).filter((status) => status === 200)).toHaveLength(8);
});

test('operations.retention hides older operations', async () => {
  const id = await ended();
  await slice.ok('PATCH', '/1.0', { config: { 'operations.retention': '1M' } });
  expect(await idsIn()).toContain(id);
  const now = Date.now.bind(Date);
  jest.spyOn(Date, 'now').mockImplementation(() => now() + 61_000);
  expect(await idsIn()).toEqual([]);
  expect((await slice.ask('GET', `/1.0/x-operations/${id}`)).status).toBe(404);
});

test('a client that asks after the daemon has forgotten an operation still learns its outcome', async () => {
  const begun = await slice.ask('POST', '/1.0/instances', { name: 'late', source: { type: 'none' } });
  await until(async () => (await slice.ask('GET', begun.operation)).status === 404, 30_000, 'the daemon to forget the operation');
  expect(await slice.outcome(begun)).toBe('');
});
