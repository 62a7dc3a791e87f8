import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { type InstanceEgress, pastEgressIn } from '@incus/api/instances/egress.js';
import type { Operation } from '@incus/api/server/operation.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { RoleHolder } from '../../../../../test/fixtures/role-holder.js';
import { clock } from '../../core/clock.js';
import { DrillSandboxes } from '../../protection/backups/restoring/drill-sandboxes.js';
import { EgressReconciler } from './egress.reconciler.js';
import { OwnGateway } from './own-gateway.js';
import { RefusalRecords } from './refusal-records.js';

let slice: DaemonSlice;
const LIST = { 'egress.allow': 'a.test:22' };
const NIC = { type: 'nic', network: 'lan' };
const OUTWARD = { type: 'proxy', bind: 'instance', listen: 'tcp:127.0.0.1:1', connect: 'tcp:127.0.0.1:2' };

/** @returns The error, or an empty text. */
async function attempt(method: 'POST' | 'PUT' | 'PATCH', path: string, body: object): Promise<string> {
  const answer = await slice.ask(method, `/1.0/${path}`, body);
  return answer.status === 202 ? slice.outcome(answer) : answer.error;
}

const create = (name: string, more: object): Promise<string> => attempt('POST', 'instances', { name, source: { type: 'none' }, ...more });

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  await slice.ok('POST', '/1.0/networks', { name: 'lan', config: { 'ipv4.address': '10.9.0.1/24', 'ipv6.address': 'none' } });
});
afterAll(() => slice.dispose());

test('a failure to unblock ports is retried, also when no list is left', async () => {
  const reconciler = slice.get(EgressReconciler);
  await reconciler.reconcile();
  const set = jest.spyOn(slice.get(OwnGateway).closedPorts, 'set').mockRejectedValueOnce(new Error('nft failed'));
  const retried = new Promise((resolve) => set.mockImplementationOnce(async (ports) => resolve(ports)));
  const after = jest.spyOn(clock, 'after').mockImplementationOnce((_ms, ring) => setTimeout(ring));
  await reconciler.reconcile();
  after.mockRestore();
  expect(await retried).toEqual([]);
});

test.each([
  [{}, { type: 'nic', nictype: 'macvlan', parent: 'lan' }],
  [{}, { type: 'nic', nictype: 'bridged', parent: 'foreign' }],
  [{}, { type: 'nic', nictype: 'p2p' }],
  [{}, { ...NIC, 'vlan.tagged': '5' }],
  [{}, OUTWARD],
  [{}, { type: 'usb' }],
  [{ 'security.privileged': 'true' }, NIC],
  [{ 'raw.lxc': 'lxc.uts.name = x' }, NIC],
])('a list is refused with %j and %j', async (config, device) => {
  expect(await create('refused', { config: { ...LIST, ...config }, devices: { device } })).toContain('Cannot enforce "egress.allow"');
});

test('an instance does not start after its network has become unfit', async () => {
  expect(await create('late', { config: LIST, devices: { eth0: NIC } })).toBe('');
  await slice.ok('PATCH', '/1.0/networks/lan', { config: { 'ipv4.dhcp': 'false' } });
  expect(await attempt('PUT', 'instances/late/state', { action: 'start' })).toContain('gets no IPv4 address');
  expect(await attempt('PATCH', 'instances/late', { description: 'still editable' })).toBe('');
  await slice.ok('PATCH', '/1.0/networks/lan', { config: { 'ipv4.dhcp': 'true' } });
});

test('neither a profile nor a restore lifts the ceiling', async () => {
  expect(await create('job', { devices: { out: OUTWARD } })).toBe('');
  expect(await attempt('POST', 'instances/job/snapshots', { name: 'open' })).toBe('');
  for (const path of ['profiles/default', 'projects/default'])
    expect(await attempt('PATCH', path, { config: LIST })).toContain('instance "job": device "out"');
  await slice.ok('PATCH', '/1.0/instances/job', { devices: { out: { type: 'none' } } });
  await slice.ok('PATCH', '/1.0/projects/default', { config: LIST });
  expect(await attempt('PUT', 'instances/job', { restore: 'open' })).toContain('of project "default"');
  expect(await attempt('PATCH', 'profiles/default', { devices: { more: OUTWARD } })).toContain('Cannot enforce');
  await slice.ok('PATCH', '/1.0/profiles/default', { config: { 'egress.allow': 'a.test:22,b.test:22' } });
  const state = await slice.ok<InstanceEgress>('GET', '/1.0/instances/job/x-egress');
  expect(state).toMatchObject({ limited: true, allowed: ['a.test:22'], beyond_project: ['b.test:22'] });
});

test('the project of a drill has the ceiling of the original', async () => {
  await slice.ok('POST', '/1.0/projects', { name: 'team', config: { ...LIST, 'limits.instances': '1' } });
  const { project } = await slice.get(DrillSandboxes).create('drill', 'team', false);
  expect(await slice.ok('GET', `/1.0/projects/${project}`)).toMatchObject({ name: 'drill', config: LIST });
});

test('the history keeps the refusals of a deleted instance for those who could see them before', async () => {
  const refusal = {
    destination: 'x'.repeat(253),
    protocol: 'tcp',
    port: 65_535,
    reason: 'not-allowed',
    count: 1e9,
    last_at: new Date().toISOString(),
  } as const;
  const refused = Array.from({ length: 200 }, () => refusal);
  jest.spyOn(slice.get(RefusalRecords), 'of').mockResolvedValueOnce(refused);
  expect(await create('brief', { config: LIST })).toBe('');
  expect(await slice.outcome(await slice.ask('DELETE', '/1.0/instances/brief'))).toBe('');
  await slice.listen();
  const user = await RoleHolder.withRoles(slice, 'user', { role: 'user', type: 'project', name: 'default' });
  const viewer = await RoleHolder.withRoles(slice, 'viewer', { role: 'viewer', type: 'project', name: 'default' });
  const history = (await user.ask('GET', '/1.0/x-operations')).metadata as Operation[];
  expect(history.flatMap(({ metadata }) => pastEgressIn(metadata) ?? [])).toEqual([{ instance: 'brief', refused: refused.slice(0, 40) }]);
  expect((await viewer.ask('GET', '/1.0/x-operations')).metadata).toEqual([]);
});
