import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate as turn } from 'node:timers/promises';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { patchInstanceConfig } from '@incus/db/repositories/instances/instances.repository.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { until } from '../../../../../test/fixtures/until.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { DescriptionKeeper } from './description-keeper.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool('default');
});
afterAll(() => slice.dispose());

test('an instance is locked only while its own backup.yaml is written', async () => {
  const ids: number[] = [];
  for (let index = 0; index < 20; index++) {
    const made = await slice.ask('POST', '/1.0/instances', { name: `i${index}`, source: { type: 'none' } });
    expect(await slice.outcome(made)).toBe('');
  }
  const keeper = slice.get(DescriptionKeeper);
  await keeper.settled();
  slice.store.readNow((view) => ids.push(...view.all<{ id: number }>('SELECT id FROM instances').map(({ id }) => id)));
  await slice.ok('PATCH', '/1.0/profiles/default', { config: { 'user.a': 'b' } });

  let isSettled = false;
  void keeper.settled().then(() => (isSettled = true));
  const runtime = slice.get(InstanceRuntime);
  let mostBusy = 0;
  while (!isSettled) {
    mostBusy = Math.max(mostBusy, ids.filter((id) => runtime.isBusy(id)).length);
    await turn();
  }
  expect(ids).toHaveLength(20);
  expect(mostBusy).toBe(1);
});

test('a busy instance does not delay the backup.yaml of other instances', async () => {
  const idOf = (name: string): number =>
    slice.store.readNow((view) => view.get<{ id: number }>('SELECT id FROM instances WHERE name = ?', name)?.id ?? 0);
  const says = (name: string): string => readFileSync(join(slice.dir, 'storage-pools/default/containers', name, 'backup.yaml'), 'utf8');
  let finish = (): void => undefined;
  const long = slice.get(InstanceRuntime).exclusive(idOf('i0'), 'update', () => new Promise<void>((resolve) => (finish = resolve)));
  for (const value of ['first', 'second']) {
    await slice.store.transaction(async (tx) => {
      for (const name of ['i0', 'i1']) patchInstanceConfig(tx, idOf(name), { 'user.own': value });
    });
    await until(() => says('i1').includes(`user.own: ${value}`), 10_000, 'the description of an instance that is free');
  }
  expect(says('i0')).not.toContain('user.own');
  finish();
  await long;
  await slice.get(DescriptionKeeper).settled();
  expect(says('i0')).toContain('user.own: second');
});

test('a stop records commits that concern no instance, so that the next start does not read them again', async () => {
  await slice.ok('POST', '/1.0/profiles', { name: 'unused' });
  const { revision } = slice.store;
  expect(slice.local.describedRevision()).toBeLessThan(revision);
  await slice.get(DescriptionKeeper).stop();
  expect(slice.local.describedRevision()).toBeGreaterThanOrEqual(revision);
});
