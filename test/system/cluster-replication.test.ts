import { join } from 'node:path';
import { writeFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { nsOf, readLease } from '@incus/drivers/instance/lease/lease-file.js';
import { loseAndRestore } from '../fixtures/failover-scenario.js';
import { ReplicatedPair } from '../fixtures/replicated-pair.js';
import { until } from '../fixtures/until.js';
import { processIn, textOf } from '../fixtures/fence.js';

/** One failover of a container on `dir`. `test/release/replication.test.ts` has the other faults, pools and VMs. */

let pair: ReplicatedPair;

beforeAll(async () => {
  pair = await ReplicatedPair.start();
  pair.createPool('local', 'dir');
  pair.launchCounter('web', 'local');
}, 300_000);

afterAll(() => pair.dispose(), 120_000);

test('a running container gets a copy, runs from it when its host falls silent, and returns with all its data', async () => {
  expect(pair.refusal('config', 'set', 'web', 'replication.members=w')).toContain('"w" is a witness');
  pair.ok('config', 'set', 'web', 'replication.members=m2', 'replication.interval=5s');
  await pair.enableHealing(11);
  await loseAndRestore(pair, 'web', 'local', 'frozen daemon');
}, 600_000);

test('a container runs on without its daemon, and is only frozen while no member reaches another', async () => {
  const daemon = pair.member('m1');
  const run = join(daemon.dir, 'run');
  const init = processIn(join(run, 'web/init'));
  const isRenewedFor = (ms: number, lease = readLease(run)): boolean => lease !== undefined && lease.untilNs > lease.baseNs + nsOf(ms);
  // As if it died while it had paused the container for a copy.
  pair.ok('pause', 'web');
  await daemon.crash();
  writeFileSync(join(run, 'web/frozen'), `${process.pid} 1`);
  await until(() => isRenewedFor(15_000) && pair.isActiveOn('m1', 'web'), 60_000, 'the deputy to outlast the threshold');
  await daemon.launch();

  for (const from of [0, 1, 2]) for (const step of [1, 2]) pair.lan.cut(from, (from + step) % 3);
  await until(() => textOf(join(run, 'fence.journal')).endsWith('frozen web\n') && !pair.isActiveOn('m1', 'web'), 60_000, 'the freeze');
  pair.lan.heal();
  await until(() => daemon.incus(['query', '/1.0/warnings?recursion=1']).stdout.includes('It went on after'), 60_000, 'the warning');
  await pair.untilRunsOn('m1', 'web');
  expect(pair.sh('web', 'echo runs')).toBe('runs');
  expect(processIn(join(run, 'web/init'))).toEqual(init);
}, 600_000);

test('a copy is in no list, and goes when the key is unset', async () => {
  await pair.untilCurrent('web');
  expect(pair.ok('replication', 'list', '--format', 'csv', '--columns', 'nLcsA')).toBe('web,m1,m2,CURRENT,AUTOMATIC');
  expect(pair.ok('storage', 'volume', 'list', 'local', '--format', 'csv')).not.toMatch(/replica|m2/);
  expect(pair.trees('m2', 'local')).not.toEqual([]);
  pair.ok('config', 'unset', 'web', 'replication.members');
  await until(() => pair.trees('m2', 'local').length === 0, 30_000, 'the copy to go');
}, 300_000);
