import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { ClusterMember } from '@incus/api/cluster/cluster.js';
import type { Instance } from '@incus/api/instances/instance.js';
import { isRunning, signalProcess } from '@incus/drivers/host/kernel/detached.js';
import { readRunRecord } from '@incus/drivers/instance/run-record.js';
import { until } from '../fixtures/until.js';
import { DaemonGroup, type Machine } from '../harness/daemons/daemon-group.js';
import { silenceHost } from '../fixtures/fence.js';

/**
 * Four members on machines of their own, two of which are lost at once: one is cut off, and the daemon of the other stands
 * still. Instances are processes that outlive their daemon, as containers do, and are counted all the time.
 */

const LOST = [2, 3] as const;
const HEALED_MS = 180_000;
const ANSWER_MS = 120_000;

let group: DaemonGroup;
let watch: NodeJS.Timeout;
/** Instances that were seen to run on two members at once. */
const doubles = new Set<string>();

const setThreshold = (seconds: string): Promise<void> =>
  ask(group.of(0), 'PATCH', '/1.0', { config: { 'cluster.healing_threshold': seconds, 'cluster.offline_threshold': '11' } });

/** Whether a process of the instance runs on the machine, whatever anybody believes. */
function runsOn(machine: Machine, name: string): boolean {
  try {
    const [pid, startTicks = ''] = readFileSync(join(machine.dir, 'run', name, 'init'), 'utf8').split(' ');
    return isRunning({ pid: Number(pid), startTicks });
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return false;
    throw error;
  }
}
/** For how much longer it may run instances that others may start, in seconds. */
const leaseOf = (machine: Machine): number => {
  const [untilNs = '0'] = readFileSync(join(machine.dir, 'run/lease'), 'utf8').split(' ');
  return Number(BigInt(untilNs) - process.hrtime.bigint()) / 1e9;
};
const placesOf = (name: string): string[] => group.members.filter((machine) => runsOn(machine, name)).map((machine) => machine.name);

async function ask(machine: Machine, method: string, path: string, body?: unknown): Promise<void> {
  const begun = await machine.daemon.api.call(method, path, { body, timeoutMs: ANSWER_MS });
  const ended =
    begun.status === 202
      ? await machine.daemon.api.call('GET', `/1.0/operations/${begun.operation}/wait`, { timeoutMs: ANSWER_MS })
      : begun;
  const { err } = (ended.metadata ?? {}) as { readonly err?: string };
  if (ended.error !== '' || (err ?? '') !== '') throw new Error(`${method} ${path}: ${ended.error}${err ?? ''}`);
}

const locationOf = async (name: string): Promise<string> => (await group.of(0).daemon.api.get<Instance>(`/1.0/instances/${name}`)).location;
const statusOf = async (name: string): Promise<string> =>
  (await group.of(0).daemon.api.get<ClusterMember>(`/1.0/cluster/members/${name}`)).status;

beforeAll(async () => {
  group = await DaemonGroup.start({ members: 4, spares: 0 });
  const first = group.of(0);
  const source = join(group.folder, 'shared');
  mkdirSync(source);
  for (const { name } of group.members)
    await ask(first, 'POST', `/1.0/storage-pools?target=${name}`, { name: 'shared', driver: 'dir', config: { source } });
  await ask(first, 'POST', '/1.0/storage-pools', { name: 'shared', driver: 'dir', config: { 'dir.shared': 'true' } });
  // A busy machine may take a while to start a daemon again.
  await setThreshold('600');
  for (const at of LOST) {
    const devices = { root: { type: 'disk', path: '/', pool: 'shared' } };
    const body = { name: `c${at + 1}`, type: 'container', source: { type: 'none' }, devices, start: true };
    await ask(first, 'POST', `/1.0/instances?target=m${at + 1}`, body);
  }
  watch = setInterval(() => {
    for (const at of LOST) if (placesOf(`c${at + 1}`).length > 1) doubles.add(`c${at + 1}: ${placesOf(`c${at + 1}`).join()}`);
  }, 10);
}, 300_000);

afterAll(async () => {
  clearInterval(watch);
  // They stand in for instances, and outlive their daemons as those do.
  const runDirs = group.machines.map(({ dir }) => join(dir, 'run'));
  const records = runDirs.flatMap((runDir) =>
    readdirSync(runDir, { withFileTypes: true }).flatMap((one) => (one.isDirectory() ? [readRunRecord(runDir, one.name)] : [])),
  );
  const standIns = await Promise.all(records);
  await group.dispose();
  for (const standIn of standIns) if (standIn !== undefined) signalProcess(standIn.init, 'SIGKILL');
}, 60_000);

test('a member that is away for a moment keeps its instances', async () => {
  const { daemon, dir } = group.of(2);
  const pid = readFileSync(join(dir, 'run/c3/init'), 'utf8');
  await daemon.end('SIGKILL');
  await group.restart(2);
  await until(async () => (await statusOf('m3')) === 'Online', 60_000, 'the member to be back');
  expect(readFileSync(join(dir, 'run/c3/init'), 'utf8')).toBe(pid);
  expect(placesOf('c3')).toEqual(['m3']);
}, 180_000);

test('what ran on members that are lost runs elsewhere, and never twice', async () => {
  const [cutOff, paused] = LOST.map((at) => group.of(at));
  if (cutOff === undefined || paused === undefined) throw new Error('there are two');
  await setThreshold('20');
  await until(() => LOST.every((at) => leaseOf(group.of(at)) < 20), 60_000, 'members to promise less');
  for (const at of group.hosts.filter((other) => other !== cutOff.at)) {
    group.lan.cut(at, cutOff.at);
    group.lan.cut(cutOff.at, at);
  }
  paused.daemon.pause();
  silenceHost(paused.dir);
  // Nothing may go by the time of day.
  cutOff.clock?.jump(-3600);
  for (const name of ['c3', 'c4']) {
    await until(() => placesOf(name).some((place) => place === 'm1' || place === 'm2'), HEALED_MS, `${name} to run elsewhere`);
  }

  group.lan.heal();
  cutOff.clock?.jump(0);
  paused.daemon.resume();
  for (const { name } of [cutOff, paused]) await until(async () => (await statusOf(name)) === 'Online', 60_000, `${name} to be back`);
  for (const name of ['c3', 'c4'])
    await until(async () => placesOf(name).join() === (await locationOf(name)), 60_000, `${name} to run where it is`);
}, 400_000);

test('instances return when their member is restored, without being copied', async () => {
  await ask(group.of(0), 'POST', '/1.0/cluster/members/m3/state', { action: 'restore' });
  expect(await locationOf('c3')).toBe('m3');
  await until(() => placesOf('c3').join() === 'm3', 30_000, 'it to run there');
  expect([...doubles]).toEqual([]);
}, 180_000);

test('the restore of a healed member succeeds once, although no instance is left to bring back', async () => {
  const restore = (): Promise<void> => ask(group.of(0), 'POST', '/1.0/cluster/members/m4/state', { action: 'restore' });
  await ask(group.of(0), 'PUT', '/1.0/instances/c4/state', { action: 'stop', force: true });
  await ask(group.of(0), 'DELETE', '/1.0/instances/c4');
  await restore();
  expect(await statusOf('m4')).toBe('Online');
  await expect(restore()).rejects.toThrow('Cluster member is already restored');
}, 180_000);

test('a start on a member that has just come back waits for its lease', async () => {
  const lease = join(group.of(2).dir, 'run/lease');
  await ask(group.of(0), 'PUT', '/1.0/instances/c3/state', { action: 'stop', force: true });
  // As it is until the member's next word from the cluster.
  writeFileSync(lease, readFileSync(lease, 'utf8').replace(/^\d+/, '0'));
  await ask(group.of(0), 'PUT', '/1.0/instances/c3/state', { action: 'start' });
  expect(placesOf('c3')).toEqual(['m3']);
}, 60_000);
