import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import type { AuditRecord } from '@incus/api/access/audit.js';
import type { EndFacts, InstanceEnds } from '@incus/api/instances/instance-end.js';
import type { Instance } from '@incus/api/instances/instance.js';
import { addDeletion, DELETIONS_KEPT, findDeletion } from '@incus/db/repositories/instances/instance-ends.repository.js';
import { getInstance, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { FakeDriver } from '@incus/drivers/instance/fake/fake.driver.js';
import { memoryKillsIn } from '@incus/drivers/instance/lxc/memory-events.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { until } from '../../../../../test/fixtures/until.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { GuestEndService } from '../lifecycle/guest-end.service.js';
import { AuditPace } from './audit-pace.js';
import { endFacts, LOOP_MS } from './end-facts.js';
import { renderEnd } from './end-texts.js';
import { EndedGuests, lastLines } from './ended-guests.js';
import { type Evidence, observedCause } from './observed-ends.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.ok('POST', '/1.0/storage-pools', { name: 'pool', driver: 'dir' });
});
afterAll(() => slice.dispose());

const done = async (method: 'POST' | 'PUT' | 'DELETE', url: string, body?: object): Promise<void> =>
  expect(await slice.outcome(await slice.ask(method, url, body))).toBe('');
const devices = { root: { type: 'disk', path: '/', pool: 'pool' } };
const launch = (name: string, more: object = {}): Promise<void> =>
  done('POST', '/1.0/instances', { name, source: { type: 'none' }, devices, start: true, ...more });
const power = (name: string, action: string): Promise<void> => done('PUT', `/1.0/instances/${name}/state`, { action, force: true });
const endsOf = (name: string): Promise<InstanceEnds> => slice.ok<InstanceEnds>('GET', `/1.0/x-instance-ends/${name}`);
const reasonsOf = async (name: string): Promise<string[]> => (await endsOf(name)).ends.map(({ action, reason }) => `${action} ${reason}`);
const recordOf = (name: string): InstanceRecord => slice.store.readNow((view) => getInstance(view, 'default', name));
const driver = (): FakeDriver => slice.get(InstanceRuntime).driver('container') as FakeDriver;
const END: EndFacts = { at: '2026-01-01T00:00:00Z', reason: 'exited', action: 'restart', location: '', restarts: 0 };

function crash(name: string): void {
  slice.get(GuestEndService).onCrashed(recordOf(name).id, { cause: 'Its init process ended with status 3', exitStatus: 3 });
  driver().end(name);
}

test('the ends follow a rename, and neither a copy nor a new instance of the name has them', async () => {
  await launch('first');
  await power('first', 'restart');
  await power('first', 'stop');
  await done('POST', '/1.0/instances/first', { name: 'second' });
  await done('POST', '/1.0/instances', { name: 'copy', source: { type: 'copy', source: 'second' } });
  expect([await reasonsOf('second'), await reasonsOf('copy')]).toEqual([['stop requested', 'restart requested'], []]);
  expect((await endsOf('second')).ends[0]).toMatchObject({ failed: false, message: expect.stringMatching(/^Stopped by unix\//) });

  await done('DELETE', '/1.0/instances/second');
  expect(await endsOf('second')).toMatchObject({ deleted: true, ends: [{ action: 'delete' }, { action: 'stop' }, { action: 'restart' }] });
  await launch('second');
  expect(await endsOf('second')).toEqual({ deleted: false, ends: [] });
  expect((await slice.ask('GET', '/1.0/x-instance-ends/first')).status).toBe(404);
});

test('a crash loop keeps five ends, its count and its output, changes no key, and fills no audit log', async () => {
  jest.spyOn(driver(), 'consoleLog').mockResolvedValue(Buffer.from('\x1b[31mdisk full\x1b[0m\r\n'));
  await launch('loop', { config: { 'boot.autorestart': 'true' } });
  const keys = async (): Promise<string[]> => Object.keys((await slice.ok<Instance>('GET', '/1.0/instances/loop')).config);
  for (let restarts = 1; restarts <= 7; restarts++) {
    crash('loop');
    await until(() => slice.actions().filter((one) => /^instance-restarted.*loop/.test(one)).length === restarts, 10_000, 'the restart');
  }
  const { ends, output } = await endsOf('loop');
  expect([ends.map(({ restarts }) => restarts), output]).toEqual([[7, 6, 5, 4, 3], 'disk full']);
  expect((await keys()).filter((key) => /end|exit/.test(key))).toEqual([]);
  expect(JSON.stringify(await slice.ok('GET', '/1.0/x-health'))).toContain('was restarted 7 times in a row: its init process ended');
  const audited = async (): Promise<AuditRecord[]> =>
    (await slice.ok<AuditRecord[]>('GET', '/1.0/x-audit')).filter(({ entry }) => entry.method === 'AUTO-RESTART');
  await until(async () => (await audited()).length === 3, 10_000, 'the audit records');
  expect((await audited())[0]?.entry).toMatchObject({ path: '/1.0/instances/loop', objects: ['crashed'], user: '' });
});

test('an ephemeral instance that crashed can be asked about after its deletion', async () => {
  await launch('brief', { ephemeral: true });
  crash('brief');
  await until(async () => (await endsOf('brief')).deleted, 10_000, 'the deletion');
  expect(await reasonsOf('brief')).toEqual(['delete ephemeral', 'stop crashed']);
});

test('a fenced guest, and one that is found dead after a reboot, are recorded once without a stop request', async () => {
  await launch('fenced');
  driver().end('fenced', 'fenced');
  await until(async () => (await reasonsOf('fenced')).length > 0, 10_000, 'the record');
  const guests = slice.get(EndedGuests);
  const cause = await guests.observe({ ...recordOf('fenced'), lastUsedAt: '2001-01-01T00:00:00Z' }, undefined);
  guests.noteMissed(recordOf('fenced'), cause);
  expect([cause.reason, slice.store.readNow((view) => slice.get(InstanceRuntime).ends.last(view, recordOf('fenced').id))?.reason]).toEqual([
    'host-failure',
    'fence',
  ]);
});

test('a project keeps a limited number of deletions', async () => {
  await slice.store.transaction(async (tx) => {
    for (let at = 0; at <= DELETIONS_KEPT; at++) addDeletion(tx, { id: 0, project: 'default', name: `gone${at}` }, END);
  });
  const isKept = (name: string): boolean => slice.store.readNow((view) => findDeletion(view, 'default', name)) !== undefined;
  expect([isKept('gone0'), isKept('gone1')]).toEqual([false, true]);
});

test('memory is the reason only if the first process was killed, and the limit only if it was reached', () => {
  const evidence: Evidence = { target: 'stop', exitStatus: 137, crash: undefined, kills: undefined, memoryLimit: '512MiB' };
  const instance = { ...recordOf('copy'), expandedConfig: { 'limits.memory': '512MiB' } };
  const shown = (events: string, exitStatus = 137): unknown[] => {
    const { caller: _, ...cause } = observedCause({ ...evidence, exitStatus, kills: memoryKillsIn(events) });
    const { summary, command } = renderEnd({ ...END, ...cause }, instance);
    return [summary, command];
  };
  expect(shown('oom 1\noom_kill 1\n')).toEqual(['Out of memory', 'incus config set copy limits.memory=1GiB']);
  expect(shown('oom 0\noom_kill 1\n')).toEqual(['Out of memory', undefined]);
  expect(shown('oom 1\noom_kill 1\nlocal\noom 1\noom_kill 0\n')).toEqual(['Out of memory', 'incus config set copy limits.memory=1GiB']);
  expect(shown('oom 1\noom_kill 1\nlocal\noom 0\noom_kill 0\n', 1)).toEqual(['Exit status 1', 'incus console copy --show-log']);
  expect(shown('oom 0\noom_kill 0\n')).toEqual(['Exit status 137', 'incus console copy --show-log']);
  expect(shown('under_oom 0\noom_kill 2\n', 1)).toEqual(['Exit status 1', 'incus config set copy limits.memory=1GiB']);
});

test('a guest that resets its count of restarts fills no audit log, and a quiet hour begins a new count', () => {
  const pace = new AuditPace();
  const kinds = [END, { ...END, reason: 'shared-network' }];
  const admitted = [1, 2, 3, 4, 5, 6, 7, 8, 9].filter((at) => pace.admits(1, kinds[at % 2] ?? END, at));
  expect(admitted).toEqual([1, 2, 4, 8]);
  expect([pace.admits(2, END, 10), pace.admits(1, { ...END, reason: 'fence' }, 10), pace.admits(1, END, 2 * LOOP_MS)]).toEqual([
    true,
    true,
    true,
  ]);
});

test('restarts that are hours apart are not in a row', () => {
  const countAt = (at: string): number =>
    slice.store.readNow((view) =>
      endFacts(view, { reason: 'exited', caller: undefined }, { ...END, at, previous: { ...END, restarts: 2 } }),
    ).restarts;
  expect([countAt('2026-01-01T00:10:00Z'), countAt('2026-01-01T02:00:00Z')]).toEqual([3, 1]);
});

test('the last output is bounded', () => {
  expect([lastLines('x'.repeat(1e6)).length, lastLines('line\n'.repeat(100)).split('\n').length]).toEqual([2000, 20]);
});
