import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { InstanceSteps } from '../../cluster/evacuation/instance-steps.service.js';
import { InstanceRuntime } from '../../instances/core/instance-runtime.js';
import { FenceRecovery } from './fence-recovery.js';

const { signal } = new AbortController();

let slice: DaemonSlice;
let runtime: InstanceRuntime;
let id: number;

beforeEach(async () => {
  slice = await DaemonSlice.start();
  runtime = slice.get(InstanceRuntime);
  await slice.addPool();
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances', { name: 'web', source: { type: 'none' }, start: true }))).toBe('');
  id = runtime.runningIds()[0] ?? 0;
  await slice.get(InstanceSteps).carryOut(undefined, id, { kind: 'stop', graceMs: 0 }, signal);
  runtime.noteFenced(id);
});
afterEach(() => slice.dispose());

test('the start of a restore succeeds while the recovery starts the same instance', async () => {
  slice.get(FenceRecovery).startFenced(signal);
  await slice.get(InstanceSteps).carryOut(undefined, id, { kind: 'start' }, signal);
  expect(await slice.ok('GET', '/1.0/instances/web')).toMatchObject({ status: 'Running' });
});

test('a fenced instance that comes back from a different member stays stopped', async () => {
  runtime.arrive(id);
  slice.get(FenceRecovery).startFenced(signal);
  await runtime.untilFree(id);
  expect(await slice.ok('GET', '/1.0/instances/web')).toMatchObject({ status: 'Stopped' });
});
