import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { HostCheck } from '@incus/api/host/doctor.js';
import type { ProcessSaving } from '@incus/drivers/instance/capabilities/process-saving.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { InstanceRuntime } from '../../instances/core/instance-runtime.js';
import { judgeSubordinateIds } from './container-probes.js';
import { DoctorService } from './doctor.service.js';

const PATH = process.env['PATH'];
let slice: DaemonSlice;
let programs = '';

beforeAll(async () => {
  slice = await DaemonSlice.start();
  programs = mkdtempSync(join(tmpdir(), 'incus-doctor-'));
  process.env['PATH'] = programs;
});
afterAll(async () => {
  process.env['PATH'] = PATH;
  rmSync(programs, { recursive: true });
  await slice.dispose();
});

const check = async (name: string): Promise<HostCheck | undefined> =>
  (await slice.ok<HostCheck[]>('GET', '/1.0/x-doctor')).find((one) => one.name === name);

test('a missing program is reported with its package, and is seen once it is installed', async () => {
  expect(await check('dnsmasq')).toMatchObject({ area: 'networks', status: 'error', advice: expect.stringContaining('package "dnsmasq') });
  writeFileSync(join(programs, 'dnsmasq'), '', { mode: 0o755 });
  expect(await check('dnsmasq')).toMatchObject({ status: 'ok', advice: '' });
});

test('a missing swtpm is a warning until a VM of this member has a TPM', async () => {
  expect((await check('swtpm'))?.status).toBe('warning');
  await slice.addPool('default');
  const devices = { root: { type: 'disk', path: '/', pool: 'default' }, tpm: { type: 'tpm' } };
  await slice.outcome(
    await slice.ask('POST', '/1.0/instances', { name: 'vm', type: 'virtual-machine', source: { type: 'none' }, devices }),
  );
  expect((await check('swtpm'))?.status).toBe('error');
});

test('the tools for NVIDIA, lxcfs and TPM certificates are required once a setting needs them', async () => {
  expect([await check('nvidia'), await check('swtpm-tools')]).toEqual([undefined, undefined]);
  const post = { name: 'cuda', source: { type: 'none' }, config: { 'nvidia.runtime': 'true' } };
  expect(await slice.outcome(await slice.ask('POST', '/1.0/instances', post))).toBe('');
  const config = { 'instances.lxcfs.per_instance': 'true', 'instances.tpm.platform_cert': slice.file('server.crt') };
  await slice.ok('PATCH', '/1.0', { config });
  const failed = (await slice.ok<HostCheck[]>('GET', '/1.0/x-doctor')).filter(({ status }) => status === 'error');
  expect(failed.map(({ name }) => name)).toEqual(expect.arrayContaining(['nvidia', 'lxcfs', 'swtpm-tools']));
});

describe('CRIU', () => {
  let obstacle: string | undefined = 'CRIU is not installed. Install the package incus-ts-criu';
  let trials = 0;
  const withoutTrial = async (): Promise<HostCheck | undefined> =>
    (await slice.get(DoctorService).checks()).find(({ name }) => name === 'criu');

  beforeAll(() => {
    const saving: ProcessSaving = {
      hostStateObstacle: async () => {
        trials++;
        return obstacle;
      },
      stateObstacle: async () => undefined,
      memoryOf: async () => undefined,
    };
    Object.assign(slice.get(InstanceRuntime).driver('container'), saving);
  });

  test('is tried only when a user asks for that check', async () => {
    expect(await withoutTrial()).toBeUndefined();
    await slice.ok('GET', '/1.0/x-doctor?check=sandbox');
    expect(trials).toBe(0);
    await slice.ok('GET', '/1.0/x-doctor?check=criu');
    expect(trials).toBe(1);
  });

  test('is required once a container has migration.stateful, and health keeps the result of the last trial', async () => {
    const config = { 'migration.stateful': 'true' };
    await slice.ok('PATCH', '/1.0/instances/vm', { config });
    expect(await check('criu')).toMatchObject({ status: 'ok', detail: expect.stringContaining('Not needed') });
    await slice.ok('PATCH', '/1.0/instances/cuda', { config });
    const failed = { status: 'error', advice: 'Install the package incus-ts-criu' };
    expect(await check('criu')).toMatchObject(failed);
    obstacle = undefined;
    expect(await withoutTrial()).toMatchObject(failed);
    expect(await slice.get(DoctorService).recentProblems(0)).toContainEqual(expect.objectContaining(failed));
    expect(await check('criu')).toMatchObject({ status: 'ok', detail: 'CRIU has saved and restored a container' });
  });
});

test('HAProxy is required once there is an egress list', async () => {
  expect(await check('haproxy')).toBeUndefined();
  await slice.ok('POST', '/1.0/projects', { name: 'ci', config: { 'egress.allow': 'example.com' } });
  expect(await check('haproxy')).toMatchObject({ status: 'error', detail: 'Egress lists need haproxy' });
});

test('a server that is not clustered refuses the name of a different member', async () => {
  expect((await slice.ask('GET', '/1.0/x-doctor?target=two')).error).toBe('Cluster member not found');
});

const MANY = { start: 1_000_000, count: 65_536 };

test.each([
  [MANY, MANY, true, 'ok'],
  [undefined, undefined, false, 'ok'],
  [MANY, undefined, true, 'error'],
  [{ ...MANY, count: 1000 }, MANY, false, 'error'],
])('the subordinate ids %j and %j, with newuidmap %j, are %s', (uids, gids, hasNewuidmap, status) => {
  expect(judgeSubordinateIds(uids, gids, hasNewuidmap).status).toBe(status);
});
