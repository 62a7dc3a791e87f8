/** A daemon on the previous release's schema, as during an upgrade that is not finalized. */
import { mkdirSync } from 'node:fs';
import { dirname } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Instance } from '@incus/api/instances/instance.js';
import { migrations, OLDEST_SERVED_SCHEMA } from '@incus/db/migrations/all.js';
import { STORE_RULES } from '@incus/db/store/rules.js';
import type { FakeDriver } from '@incus/drivers/instance/fake/fake.driver.js';
import type { VmSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { LoginBrowser } from '../../../../../test/fixtures/login-browser.js';
import { makeMemoryFolder } from '../../../../../test/fixtures/memory-folder.js';
import { openStore } from '../../../../../test/fixtures/store.js';
import { until } from '../../../../../test/fixtures/until.js';
import { problemsOf } from '../../cluster/join/applicant-checks.js';
import { readSettings } from '../config/settings.js';
import { type InstanceDrivers, InstanceDriversOf } from '../../instances/drivers/instance-drivers.port.js';
import { ApplicantContentSchema } from './joining-messages.js';

const root = { type: 'disk', path: '/', pool: 'pool', size: '1MiB' };
const VM = { type: 'virtual-machine', source: { type: 'none' }, devices: { root } };
const GATED = /Cannot .*: it needs version 0\.2\.0, and the upgrade is not finalized/;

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
  // As in the local.db of the previous release.
  slice.local.connection.run("DELETE FROM patches WHERE name = 'x_vm_hardware'");
  await slice.addPool();
  const config = { 'image.os': 'Windows', 'migration.stateful': 'true' };
  expect(await errorOf('POST', '/1.0/instances', { ...VM, name: 'v', config, start: true })).toBe('');
});
afterAll(() => slice.dispose());

const bootedSpec = (): VmSpec =>
  (slice.get<InstanceDrivers>(InstanceDriversOf.token as never).get('virtual-machine') as FakeDriver).specs.get('v') as VmSpec;
const hardwareKey = async (): Promise<string | undefined> =>
  (await slice.ok<Instance>('GET', '/1.0/instances/v')).config['image.vm_hardware'];

const topology = { config: { 'limits.cpu': 'sockets=2' } };
const nesting = { config: { 'security.nesting': 'false' } };
const syslog = { 'logging.a.target.type': 'syslog', 'logging.a.target.address': 'tls://127.0.0.1:1' };

test.each<Parameters<DaemonSlice['ask']>>([
  ['PATCH', '/1.0', { config: syslog }],
  ['PATCH', '/1.0', { config: { 'core.login_expiry': '1H' } }],
  ['PATCH', '/1.0', { config: { 'core.storage_buckets_address': '127.0.0.1:9000' } }],
  ['POST', '/1.0/storage-pools/pool/buckets', { name: 'abc' }],
  ['POST', '/1.0/storage-pools', { name: 's3', driver: 'cephobject' }],
  ['POST', '/1.0/x-auth/login-links', {}],
  ['POST', '/1.0/x-auth/passkeys/options', {}],
  ['POST', '/1.0/x-auth/groups', { name: 'g', members: ['user/bob'] }],
  ['POST', '/1.0/projects', { name: 'p', config: { 'restricted.storage-pools.access': 'pool' } }],
  ['PATCH', '/1.0/projects/default', { config: { 'restricted.storage-pools.access': 'pool' } }],
  ['POST', '/1.0/profiles', { name: 'p', ...topology }],
  ['PATCH', '/1.0/profiles/default', topology],
  ['POST', '/1.0/instances', { ...VM, name: 'new', ...nesting }],
  ['POST', '/1.0/instances', { name: 'copy', source: { type: 'copy', source: 'v' }, ...nesting }],
  ['POST', '/1.0/instances', { ...VM, name: 'sent', source: { type: 'migration', mode: 'push' }, ...nesting }],
  ['PATCH', '/1.0/instances/v', nesting],
  ['POST', '/1.0/instances/v', { migration: true, live: true }],
])('%s %s refuses what the previous release lacks', async (method, path, body) => {
  expect(await errorOf(method, path, body)).toMatch(GATED);
});

test('without the tables of colleagues, no project is shared', async () => {
  expect(await errorOf('POST', '/1.0/x-shares', { project: 'team', name: 'ann' })).toContain('the upgrade is not finalized');
  expect(await slice.ok('GET', '/1.0/x-shares')).toEqual([]);
});

test('without their tables there are no logins or passkeys, and groups work', async () => {
  const browser = new LoginBrowser(await slice.listen(), 'incus.example.org');
  Object.assign(browser, { proof: 'proof', cookie: '__Host-incus_login_443=secret' });
  expect([await browser.status(), (await browser.logIn({ token: 'token' })).status]).toEqual([401, 401]);
  expect(await browser.ok('GET', '/1.0/x-auth/methods')).toEqual({ oidc: false, passkey: false });
  for (const path of ['/1.0/x-auth/logins', '/1.0/x-auth/passkeys']) {
    expect(await slice.ok('GET', path)).toEqual([]);
    expect((await slice.ask('DELETE', `${path}/none`)).status).toBe(404);
  }
  await slice.ok('POST', '/1.0/x-auth/groups', { name: 'g' });
  await slice.ok('DELETE', '/1.0/x-auth/groups/g');
});

test('containers and profiles take security.nesting, as they did', async () => {
  expect(await errorOf('POST', '/1.0/profiles', { name: 'nesting', ...nesting })).toBe('');
  expect(await errorOf('POST', '/1.0/instances', { name: 'c', source: { type: 'none' }, ...nesting })).toBe('');
  expect(await errorOf('PATCH', '/1.0/instances/v', { profiles: ['default', 'nesting'] })).toBe('');
  expect(await errorOf('PATCH', '/1.0/instances/v', nesting)).toMatch(GATED);
});

test('a server of this release cannot join, because it could not go back', () => {
  const application = {
    ...{ secret: '', name: 'two', address: 'two:1', raftAddress: 'two:2', member: 'two', certificate: '', arch: 2 },
    ...{ schema: migrations.length, apiExtensions: 0, nowMs: 0, isListening: true, content: ApplicantContentSchema.parse(undefined) },
    isWitness: false,
  };
  expect(slice.store.readNow((view) => problemsOf(view, application, 'two', 0))).toEqual([expect.stringContaining('not finalized')]);
});

test('a VM boots as in the previous release, and the step marks its layout and allows the rest', async () => {
  const restart = (): Promise<string> => errorOf('PUT', '/1.0/instances/v/state', { action: 'restart', force: true });
  expect(await restart()).toBe('');
  expect(bootedSpec().bootsAsFirstRelease).toBe(true);
  expect(await hardwareKey()).toBeUndefined();

  await slice.store.finalizeSchema();
  await until(() => slice.local.pendingPatches().length === 0, 10_000, 'the patch');
  expect(await hardwareKey()).toBe('incus-ts-1');
  expect(await restart()).toBe('');
  expect(bootedSpec().bootsAsFirstRelease).toBeUndefined();
  expect(await errorOf('PATCH', '/1.0/instances/v', nesting)).toBe('');
});
