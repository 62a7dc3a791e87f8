import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { ProtectionPlan } from '@incus/api/cluster/protection-setup.js';
import type { Instance } from '@incus/api/instances/instance.js';
import type { NetworkForward } from '@incus/api/networks/network-forward.js';
import { getInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { daemonIn } from '../../core/access/caller.js';
import { AddressPlanner } from './address-planner.js';
import { planHealing } from './healing-plan.js';
import { keysChange } from './copy-planner.js';
import { SetupWorkflow } from './setup-workflow.js';
import { type Run, StackOperations } from '../../projects/stacks/stack-operations.js';
import { until } from '../../../../../test/fixtures/until.js';
import { listWorkflows } from '@incus/db/repositories/workflows/workflows.repository.js';

const URL = '/1.0/x-protection';
const FORWARDS = '/1.0/networks/net0/forwards';
const ADDRESS = '198.51.100.1';
const REPLICATED = { 'replication.members': '@default', 'replication.interval': '3s' };
let slice: DaemonSlice;

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  await slice.ok('POST', '/1.0/networks', {
    name: 'net0',
    type: 'mesh',
    config: { 'ipv4.address': '10.77.0.1/24', 'ipv6.address': 'none' },
  });
  await slice.becomeMember();
  await slice.ok('POST', '/1.0/profiles', { name: 'copied', config: REPLICATED });
  const instances = [
    { name: 'web', config: REPLICATED, devices: { eth0: { type: 'nic', network: 'net0', 'ipv4.address': '10.77.0.10' } } },
    { name: 'db', profiles: ['default', 'copied'] },
  ];
  for (const one of instances)
    expect(await slice.outcome(await slice.ask('POST', '/1.0/instances', { ...one, source: { type: 'none' } }))).toBe('');
  const ports = [
    { protocol: 'tcp', listen_port: '80', target_address: '10.77.0.10' },
    { protocol: 'tcp', listen_port: '25', target_address: '10.77.0.11' },
  ];
  await slice.ok('POST', FORWARDS, { listen_address: ADDRESS, ports });
});
afterAll(() => slice.dispose());

const stored = (name: string) => slice.store.readNow((view) => getInstance(view, 'default', name));

test.each([
  [{ action: 'on' }, 'Invalid action'],
  [{ instances: [] }, 'Name from 1 to 100 instances'],
  [{ instances: ['web', 'gone'] }, 'Cannot change instance "gone"'],
  [{ interval: '1s' }, 'from 2s to 24h'],
  [{ address: ADDRESS }, 'An address needs'],
  [{}, 'It needs three voting members'],
  [{ action: 'disable', instances: ['web', 'db'] }, 'replicated by profile "copied"'],
  [{ action: 'disable', address: '198.51.100.2' }, 'No port of 198.51.100.2'],
])('%j is refused, also as a plan', async (post, reason) => {
  for (const url of [URL, `${URL}/x-plan`])
    expect((await slice.ask('POST', url, { action: 'enable', instances: ['web'], ...post })).error).toContain(reason);
  expect(stored('web').config).toMatchObject(REPLICATED);
});

test('a forward gets only the ports that it lacks, and none of a different target', async () => {
  const add = (name: string, ...ports: string[]) => slice.get(AddressPlanner).add(daemonIn('default'), stored(name), ADDRESS, ports);
  expect((await add('web', '80')).changes).toEqual([]);
  expect((await add('web', '80', '53/udp')).changes).toMatchObject([
    { text: `Forward 53/udp of ${ADDRESS} to "web" (10.77.0.10 on net0)` },
  ]);
  await expect(add('web', '25')).rejects.toThrow('a different target');
  await expect(add('web', 'http')).rejects.toThrow('Invalid port');
  await expect(add('db', '81')).rejects.toThrow('no IPv4 address on a mesh network');
});

test('an address is found at the instance that it leads to, wherever that is in the list', () => {
  const among = (address: string) => slice.get(AddressPlanner).targetAmong(daemonIn('default'), [stored('db'), stored('web')], address);
  expect([among(ADDRESS)?.name, among('198.51.100.2')]).toEqual(['web', undefined]);
});

test('the plan keeps a chosen threshold, and counts the other instances that healing concerns', async () => {
  await slice.ok('PATCH', '/1.0', { config: { 'cluster.offline_threshold': '40' } });
  expect(slice.store.readNow((view) => planHealing(view, daemonIn('default'), [stored('web')]))).toMatchObject({
    changes: [{ text: 'Turn on healing for the whole cluster (cluster.healing_threshold=15)' }],
    notes: [expect.stringContaining('1 now')],
  });
});

test('disabling removes the keys and the ports of the instance, and can be repeated', async () => {
  const post = { action: 'disable', instances: ['web'] };
  expect(await slice.outcome(await slice.ask('POST', URL, { ...post, address: ADDRESS }))).toBe('');
  expect(Object.keys((await slice.ok<Instance>('GET', '/1.0/instances/web')).config).join()).not.toContain('replication');
  expect((await slice.ok<NetworkForward>('GET', `${FORWARDS}/${ADDRESS}`)).ports).toMatchObject([{ listen_port: '25' }]);
  expect((await slice.ok<ProtectionPlan>('POST', `${URL}/x-plan`, post)).changes).toEqual([]);
});

test('a crash during the first copy undoes the steps before it, except what a user has changed since', async () => {
  const caller = daemonIn('default');
  const { changes } = await slice.get(AddressPlanner).add(caller, stored('web'), ADDRESS, ['80']);
  const instances = [stored('web'), stored('db')];
  const keys = instances.map((instance) => keysChange('Keep a replica', instance, REPLICATED));
  await new Promise<void>((resolve, reject) => {
    const copy = { text: 'Copy', make: () => new Promise<void>(() => resolve()) };
    const enable = (run: Run) =>
      slice
        .get(SetupWorkflow)
        .run(run, true, instances, [...changes, ...keys, copy])
        .catch(reject);
    slice.get(StackOperations).begin(caller, { description: 'Enabling protection' }, enable);
  });
  expect(stored('web').config).toMatchObject(REPLICATED);
  await slice.ok('PATCH', '/1.0/instances/db', { config: { 'replication.interval': '1h' } });
  await slice.crash();
  slice = await DaemonSlice.start(slice.dir);
  await until(() => slice.store.readNow(listWorkflows).length === 0, 10_000, 'the recovery');
  expect(Object.keys(stored('web').config).join()).not.toContain('replication');
  expect(stored('db').config).toMatchObject({ ...REPLICATED, 'replication.interval': '1h' });
  expect((await slice.ok<NetworkForward>('GET', `${FORWARDS}/${ADDRESS}`)).ports).toMatchObject([{ listen_port: '25' }]);
}, 120_000);

test('a port that the files of a stack drop is closed, and one that was added by hand stays', async () => {
  const devices = { eth0: { type: 'nic', network: 'net0', 'ipv4.address': '10.77.0.20' } };
  const objects = [{ kind: 'instance', name: 'shop', devices }];
  expect(await slice.outcome(await slice.ask('POST', '/1.0/x-apply', { set: 'compose.shop', merge: true, objects }))).toBe('');
  const address = '198.51.100.3';
  const ports = ['80', '5432', '22'].map((listen_port) => ({ protocol: 'tcp', listen_port, target_address: '10.77.0.20' }));
  await slice.ok('POST', FORWARDS, { listen_address: address, ports });
  const openWith = async (files: object): Promise<string> => {
    expect(await slice.outcome(await slice.ask('POST', URL, { action: 'limit-ports', stack: 'shop', ...files }))).toBe('');
    return (await slice.ok<NetworkForward>('GET', `${FORWARDS}/${address}`)).ports.map(({ listen_port }) => listen_port).join();
  };
  expect(await openWith({ address, ports: ['80', '5432'] })).toBe('80,5432,22');
  expect([await openWith({ address, ports: ['80:8080'] }), await openWith({})]).toEqual(['80,22', '22']);
});
