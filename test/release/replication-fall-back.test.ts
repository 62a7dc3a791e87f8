import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { ReplicatedPair } from '../fixtures/replicated-pair.js';
import { until } from '../fixtures/until.js';

let pair: ReplicatedPair;

beforeAll(async () => {
  pair = await ReplicatedPair.start();
  pair.createPool('local', 'dir');
  for (const name of ['web', 'db']) pair.launchCounter(name, 'local');
}, 300_000);

afterAll(() => pair.dispose(), 120_000);

test('instances fall back to the server that they failed over from, when the other is removed before that has a copy', async () => {
  const countOf = (...below: string[]): string => readFileSync(pair.poolPath('m1', 'local', ...below), 'utf8');
  for (const name of ['web', 'db']) {
    pair.ok('snapshot', 'create', name, 'early');
    pair.ok('config', 'set', name, 'replication.members=m2');
  }
  await pair.enableHealing(11);
  for (const name of ['web', 'db']) await pair.untilCurrent(name);
  await pair.lose('m1', 'power loss');
  for (const name of ['web', 'db']) await pair.untilRunsOn('m2', name);
  const left = [countOf('containers', 'web', 'rootfs/root/count'), countOf('custom', 'default_web-data', 'count')];
  const leftOfDb = countOf('containers', 'db', 'rootfs/root/count');
  pair.ok('stop', '--force', 'db');
  pair.ok('rename', 'db', 'renamed');
  pair.ok('snapshot', 'rename', 'web', 'early', 'first');
  pair.ok('snapshot', 'create', 'web', 'late');
  pair.ok('config', 'unset', 'cluster.healing_threshold');

  await pair.lose('m2', 'power loss');
  await pair.member('m1').launch();
  await until(() => pair.ok('cluster', 'show', 'm2').includes('status: Offline'), 60_000, 'm2 to be offline');
  expect(pair.ok('cluster', 'remove', 'm2', '--force', '--yes')).not.toContain('was deleted');
  const unsettled = "SELECT 'rows ' || COUNT(*) FROM replicas WHERE state <> 'copy'";
  await until(() => pair.ok('admin', 'sql', 'global', unsettled).includes('rows 0'), 60_000, 'the promotions');

  expect([countOf('containers', 'web', 'rootfs/root/count'), countOf('custom', 'default_web-data', 'count')]).toEqual(left);
  expect(countOf('containers', 'renamed', 'rootfs/root/count')).toBe(leftOfDb);
  expect(pair.ok('snapshot', 'list', 'web', '--format', 'csv', '--columns', 'n')).toBe('first');
  pair.ok('cluster', 'restore', 'm1', '--force');
  pair.ok('snapshot', 'restore', 'web', 'first');
  pair.ok('start', 'web', 'renamed');
}, 600_000);
