/** A daemon on the previous release's schema, as during an upgrade that is not finalized. */
import { mkdirSync } from 'node:fs';
import { dirname } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { migrations, OLDEST_SERVED_SCHEMA } from '@incus/db/migrations/all.js';
import { STORE_RULES } from '@incus/db/store/rules.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { makeMemoryFolder } from '../../../../../test/fixtures/memory-folder.js';
import { openStore } from '../../../../../test/fixtures/store.js';
import { problemsOf } from '../../cluster/join/applicant-checks.js';
import { readSettings } from '../config/settings.js';
import { ApplicantContentSchema } from './joining-messages.js';
import { type Configured, NEWER, NEWER_SETTINGS } from './newer-features.js';

const root = { type: 'disk', path: '/', pool: 'pool', size: '1MiB' };
const VM = { type: 'virtual-machine', source: { type: 'none' }, devices: { root } };
const GATED = /Cannot set .*: it needs version 0\.6\.0, and the upgrade is not finalized/;
/** Every kind of object takes this key. It stands for one that this release has added. */
const newer = { config: { 'user.newer': '1' } };
const usesNewer = ({ config }: Configured): string[] => Object.keys(config).filter((key) => key in newer.config);

let slice: DaemonSlice;

async function errorOf(...request: Parameters<DaemonSlice['ask']>): Promise<string> {
  const answer = await slice.ask(...request);
  return answer.status === 202 ? slice.outcome(answer) : answer.error;
}

beforeAll(async () => {
  const dir = makeMemoryFolder('incus-ts-slice-');
  const { database } = readSettings({ fake: true }, { INCUS_DIR: dir }).paths;
  mkdirSync(dirname(database), { recursive: true });
  const released = await openStore(database, 0, { ...STORE_RULES, migrations: migrations.slice(0, OLDEST_SERVED_SCHEMA) });
  const manual = "INSERT INTO config (id, key, value) VALUES (?, 'cluster.upgrade_finalize', 'manual')";
  await released.transaction(async (tx) => void tx.run(manual, tx.nextId('config')));
  await released.close();
  slice = await DaemonSlice.start(dir);
  Object.assign(NEWER, { settings: [[usesNewer, migrations.length]] });
  await slice.addPool();
  expect(await errorOf('POST', '/1.0/instances', { ...VM, name: 'v' })).toBe('');
  await slice.ok('POST', '/1.0/network-zones', { name: 'known' });
  await slice.ok('POST', '/1.0/networks', { name: 'known' });
});
afterAll(async () => {
  Object.assign(NEWER, { settings: NEWER_SETTINGS });
  await slice.dispose();
});

test.each<Parameters<DaemonSlice['ask']>>([
  ['PATCH', '/1.0', newer],
  ['POST', '/1.0/storage-pools', { name: 'new', driver: 'dir', ...newer }],
  ['PATCH', '/1.0/storage-pools/pool', newer],
  ['POST', '/1.0/networks', { name: 'new', ...newer }],
  ['PATCH', '/1.0/networks/known', newer],
  ['POST', '/1.0/network-zones', { name: 'new', ...newer }],
  ['PATCH', '/1.0/network-zones/known', newer],
  ['POST', '/1.0/projects', { name: 'p', ...newer }],
  ['PATCH', '/1.0/projects/default', newer],
  ['POST', '/1.0/profiles', { name: 'p', ...newer }],
  ['PATCH', '/1.0/profiles/default', newer],
  ['POST', '/1.0/instances', { ...VM, name: 'new', ...newer }],
  ['POST', '/1.0/instances', { name: 'copy', source: { type: 'copy', source: 'v' }, ...newer }],
  ['POST', '/1.0/instances', { ...VM, name: 'sent', source: { type: 'migration', mode: 'push' }, ...newer }],
  ['PATCH', '/1.0/instances/v', newer],
])('%s %s refuses what the previous release lacks', async (method, path, body) => {
  expect(await errorOf(method, path, body)).toMatch(GATED);
});

test('a server of this release cannot join, because it could not go back', () => {
  const application = {
    ...{ secret: '', name: 'two', address: 'two:1', raftAddress: 'two:2', member: 'two', certificate: '', arch: 2 },
    ...{ schema: migrations.length, apiExtensions: 0, nowMs: 0, isListening: true, content: ApplicantContentSchema.parse(undefined) },
    isWitness: false,
    encryptionLack: '',
  };
  expect(slice.store.readNow((view) => problemsOf(view, application, 'two', 0))).toEqual([expect.stringContaining('not finalized')]);
});

test('the step allows the newer keys', async () => {
  await slice.store.finalizeSchema();
  expect(await errorOf('PATCH', '/1.0/instances/v', newer)).toBe('');
});
