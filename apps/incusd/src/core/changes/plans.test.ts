import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { ChangePlan } from '@incus/api/server/change-plan.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { Participants } from './participants.js';

const [WEB, VOLUMES] = ['/1.0/instances/web', '/1.0/storage-pools/pool/volumes/custom'];
let slice: DaemonSlice;

async function must(...request: Parameters<DaemonSlice['ask']>): Promise<void> {
  const answer = await slice.ask(...request);
  expect(answer.status === 202 ? await slice.outcome(answer) : answer.error).toBe('');
}

/** @returns The effects, or the error. */
async function plan(of: string, request: object): Promise<string[] | string> {
  const announced = slice.events.length;
  const { error, metadata } = await slice.ask('POST', `${of}/x-plan`, request);
  expect([slice.events.length, slice.local.journal.list()]).toEqual([announced, []]);
  return error || (metadata as ChangePlan).effects.map(({ effect, kind, name }) => `${effect} ${kind} ${name}`);
}

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  await must('POST', '/1.0/storage-pools', { name: 'other', driver: 'dir' });
  for (const name of ['db', 'photos', 'free']) await must('POST', VOLUMES, { name });
  const disk = (name: string): object => ({ type: 'disk', pool: 'pool', source: name, path: `/${name}` });
  const devices = { db: { ...disk('db'), dependent: 'true' }, photos: disk('photos') };
  await must('POST', '/1.0/instances', { name: 'web', source: { type: 'none' }, devices });
  await must('POST', '/1.0/instances', { name: 'plain', source: { type: 'none' } });
  for (const owner of [WEB, `${VOLUMES}/free`]) {
    await must('POST', `${owner}/snapshots`, { name: 's' });
    await must('POST', `${owner}/backups`, { name: 'b' });
  }
});
afterAll(() => slice.dispose());

test('every table that refers to an instance or a volume belongs to a participant', () => {
  const ownParts = ['instances_config', 'instances_profiles', 'instances_moves', 'storage_volumes_config'];
  const referring = slice.store.readNow((view) =>
    view.all<{ name: string; sql: string }>("SELECT name, sql FROM sqlite_schema WHERE type = 'table'"),
  );
  const tables = referring.filter(({ sql }) => /\b(instance|storage_volume)_id\b/.test(sql)).map(({ name }) => name);
  expect(tables.sort()).toEqual([...ownParts, ...slice.get(Participants).tables].sort());
});

test('the plans of a stopped instance name its snapshots, exports and volumes', async () => {
  expect(await plan(WEB, { action: 'delete' })).toEqual([
    ...['delete instance web', 'delete snapshot web/s', 'delete export web/b'],
    ...['delete volume pool/db', 'keep volume pool/photos'],
  ]);
  expect(await plan(WEB, { action: 'restore', snapshot: 's' })).toEqual(['replace instance web', 'replace volume pool/db']);
  expect(await plan(WEB, { action: 'move', move: { migration: true, pool: 'none' } })).toBe('Storage pool not found');
  expect(await plan(WEB, { action: 'move', move: { name: 'www' } })).toEqual(['move instance web']);
  expect(await plan(WEB, { action: 'move', move: { migration: true, pool: 'other', instance_only: true } })).toContain(
    'without its snapshots',
  );
  const Devices = { db: { type: 'disk', pool: 'other', source: 'db', path: '/db', dependent: 'true' } };
  expect(await plan(WEB, { action: 'move', move: { migration: true, pool: 'other', Devices } })).toEqual([
    ...['move instance web', 'move volume pool/db', 'move snapshot web/s', 'move export web/b'],
  ]);
});

test('the plans of a running instance stop it, or are refused as the change is', async () => {
  const [plain, rebuild] = ['/1.0/instances/plain', { source: { type: 'none' } }];
  await must('PUT', `${plain}/state`, { action: 'start' });
  expect(await plan(plain, { action: 'delete' })).toBe((await slice.ask('DELETE', plain)).error);
  expect(await plan(plain, { action: 'delete', force: true })).toEqual(['stop instance plain', 'delete instance plain']);
  expect(await plan(plain, { action: 'rebuild', rebuild })).toBe((await slice.ask('POST', `${plain}/rebuild`, rebuild)).error);
  expect(await plan(plain, { action: 'rebuild', rebuild, force: true })).toEqual(
    ['stop', 'replace', 'start'].map((one) => `${one} instance plain`),
  );
  expect(await plan(plain, { action: 'restore', snapshot: 'none' })).toBe('Snapshot plain/none does not exist');
  expect(await plan(plain, { action: 'move' })).toBe('The plan of a move needs the field "move"');
  expect(await slice.ok('GET', plain)).toMatchObject({ status: 'Running' });
  await must('PUT', `${plain}/state`, { action: 'stop', force: true });
});

test('the plans of power actions name what a stop deletes, and are refused as the action is', async () => {
  const [brief, state] = ['/1.0/instances/brief', '/1.0/instances/brief/state'];
  await must('POST', '/1.0/instances', { name: 'brief', source: { type: 'none' }, ephemeral: true });
  await must('POST', `${brief}/snapshots`, { name: 's' });
  expect(await plan(state, { action: 'start' })).toEqual(['start instance brief']);
  await must('PUT', state, { action: 'start' });
  expect(await plan(state, { action: 'restart' })).toEqual(['stop instance brief', 'start instance brief']);
  expect(await plan(state, { action: 'stop' })).toEqual(['stop instance brief', 'delete instance brief', 'delete snapshot brief/s']);
  for (const put of [{ action: 'stop', stateful: true }, { action: 'nap' }])
    expect(await plan(state, put)).toBe((await slice.ask('PUT', state, put)).error);
  await must('PUT', state, { action: 'stop', force: true });
  expect((await slice.ask('GET', brief)).status).toBe(404);
});

test('the plans of a custom volume name its snapshots and exports, or are refused as the change is', async () => {
  const free = `${VOLUMES}/free`;
  expect(await plan(free, { action: 'delete' })).toEqual([
    'delete volume pool/free',
    'delete snapshot pool/free/s',
    'delete export free/b',
  ]);
  expect(await plan(free, { action: 'move', move: { name: 'free', pool: 'other' } })).toEqual([
    ...['move volume pool/free', 'move snapshot pool/free/s', 'move export free/b'],
  ]);
  expect(await plan(free, { action: 'restore', snapshot: 's' })).toEqual(['replace volume pool/free']);
  expect(await plan(free, { action: 'rebuild' })).toBe('Cannot rebuild custom volume with snapshots');
  expect(await plan(`${VOLUMES}/photos`, { action: 'rebuild' })).toEqual(['replace volume pool/photos']);
  expect(await plan(`${VOLUMES}/photos`, { action: 'delete' })).toBe('The storage volume is still in use');
});
