import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { ReplicatedPair } from '../fixtures/replicated-pair.js';
import { until } from '../fixtures/until.js';

let pair: ReplicatedPair;

beforeAll(async () => {
  pair = await ReplicatedPair.start();
  pair.createPool('local', 'dir');
  pair.launchCounter('web', 'local');
}, 300_000);

afterAll(() => pair.dispose(), 120_000);

test('a lost member keeps its data of a volume whose instance was deleted after the failover', async () => {
  const countIn = (volume: string): string => readFileSync(pair.poolPath('m1', 'local', 'custom', `default_${volume}`, 'count'), 'utf8');
  pair.ok('config', 'set', 'web', 'replication.members=m2');
  await pair.enableHealing(11);
  await pair.untilCurrent('web');
  await pair.lose('m1', 'power loss');
  await pair.untilRunsOn('m2', 'web');
  const left = countIn('web-data');
  pair.ok('delete', '--force', 'web');

  await pair.bringBack();
  await until(() => pair.ok('admin', 'sql', 'global', "SELECT 'rows ' || COUNT(*) FROM replicas").includes('rows 0'), 60_000, 'the sweep');
  const kept = /web-data-failover-\d{8}-\d{6}/.exec(pair.ok('storage', 'volume', 'list', 'local', '--format', 'csv'))?.[0] ?? '';
  expect(countIn(kept)).toBe(left);
  expect(pair.ok('warning', 'list', '--format', 'json')).toContain(kept);
  expect(pair.trees('m1', 'local')).toEqual([]);
  pair.ok('storage', 'volume', 'delete', 'local', kept);
}, 600_000);
