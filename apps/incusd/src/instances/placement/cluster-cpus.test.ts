import { afterAll, beforeAll, beforeEach, expect, test } from '@jest/globals';
import { Fault } from '@incus/base/fault.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { insertJoiningNode, type NodeRecord, nodesNow, setNodeState } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { VmSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { ownVersion } from '../../cluster/members/own-version.js';
import type { CpuReport } from '../../core/member/internal-calls.js';
import { ThisMemberOf } from '../../core/member/this-member.js';
import { ClusterCpus } from './cluster-cpus.service.js';

const KEY = 'instances.vm.cpu.x86_64';
const host = (...flags: string[]) => ({ architecture: 'x86_64', isEmulated: false, flags });
const OUTDATED = new Fault('not-found', 'not found');
const SILENT = new Fault('unavailable', 'no answer');

let slice: DaemonSlice;
let cpus: ClusterCpus;
/** What the other members answer. */
let answers: Record<string, CpuReport | Fault>;
const node = (name: string): NodeRecord => nodesNow(slice.store).find((one) => one.name === name) as NodeRecord;

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.becomeMember();
  await slice.ok('POST', '/1.0/cluster/groups', { name: 'epyc', config: { [`${KEY}.baseline`]: 'EPYC', [`${KEY}.flags`]: 'aes, -svm' } });
  await slice.store.transaction(async (tx) => {
    for (const name of ['two', 'three']) {
      const identity = { member: name, raftAddress: `${name}:2`, fingerprint: name, certificate: name };
      setNodeState(tx, insertJoiningNode(tx, { name, address: `${name}:1`, ...ownVersion(), identity }), 'created');
    }
  });
});
afterAll(() => slice.dispose());

beforeEach(() => {
  answers = { two: { host: host('sse2', 'avx', 'avx2'), running: {} }, three: { host: host('sse2', 'avx'), running: {} } };
  const call = async ({ name }: NodeRecord): Promise<unknown> =>
    answers[name] instanceof Fault ? Promise.reject(answers[name]) : answers[name];
  const runtime = { allDrivers: [{ hostCpu: async () => host('sse2', 'avx', 'avx2', 'avx512f') }] };
  const [peers, log] = [{ isReachable: () => true, call }, { warn: () => undefined }];
  cpus = new ClusterCpus(slice.store, peers as never, slice.get(ThisMemberOf.token as never), runtime as never, {} as never, log as never);
});

async function model(config: Record<string, string> = {}, architecture = 'x86_64'): Promise<VmSpec['cpuModel']> {
  const instance = { type: 'virtual-machine', config, expandedConfig: { 'migration.stateful': 'true', ...config } };
  const spec = { type: 'virtual-machine', architecture } as VmSpec;
  return ((await cpus.withModel(instance as unknown as InstanceRecord, spec)) as VmSpec).cpuModel;
}

test('a movable VM boots with the model of its group, or else with the flags that all members have', async () => {
  expect(await model()).toEqual({ baseline: 'kvm64', flags: ['avx', 'sse2'] });
  expect(await model({ 'volatile.cluster.group': 'epyc' })).toEqual({ baseline: 'EPYC', flags: ['aes', '-svm'] });
  expect(await model({ 'volatile.cluster.group': 'deleted' })).toEqual(await model());
  expect(await model({ 'migration.stateful': 'false' })).toBeUndefined();
  expect(await model({}, 'aarch64')).toEqual({ baseline: 'host', flags: [] });
});

test('a silent member fails no start, and counts with its last answer', async () => {
  const before = answers['three'] as CpuReport;
  answers['three'] = SILENT;
  expect((await model())?.flags).toEqual(['avx', 'avx2', 'sse2']);
  answers['three'] = before;
  await model();
  answers['three'] = SILENT;
  expect((await model())?.flags).toEqual(['avx', 'sse2']);
});

test("VMs keep booting with the host's model while a member is outdated", async () => {
  answers['two'] = OUTDATED;
  expect(await model()).toEqual({ baseline: 'host', flags: [] });
});

test('auto needs the answer of every member of the group', async () => {
  answers['three'] = SILENT;
  expect(await cpus.flagsOfAll(['none', 'two'])).toEqual(['avx', 'avx2', 'sse2']);
  await expect(cpus.flagsOfAll(['two', 'three'])).rejects.toThrow('member "three" does not answer');
  await expect(cpus.flagsOfAll([])).rejects.toThrow('no servers are in the cluster group');
});

test('a live migration is refused for a missing flag, and to an outdated member for a CPU that it would change', async () => {
  const vm = { id: 7, name: 'v1', type: 'virtual-machine', nodeId: node('two').id } as InstanceRecord;
  const runs = (isPlain: boolean): void => {
    answers['two'] = { host: host('avx2'), running: { 7: { flags: ['avx', 'avx2'], isPlain } } };
  };
  runs(true);
  await expect(cpus.requireFit(vm, node('three'))).rejects.toThrow('VM "v1": member "three" lacks the CPU flag avx2.');
  await expect(cpus.requireFit(vm, node('none'))).resolves.toBeUndefined();
  answers['three'] = OUTDATED;
  await expect(cpus.requireFit(vm, node('three'))).resolves.toBeUndefined();
  runs(false);
  await expect(cpus.requireFit(vm, node('three'))).rejects.toThrow('member "three" needs an upgrade');
});
