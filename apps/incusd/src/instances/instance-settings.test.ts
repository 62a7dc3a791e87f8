import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { Instance } from '@incus/api/instances/instance.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { getInstance } from '@incus/db/repositories/instances/instances.repository.js';
import type { ContainerSpec, InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import { DaemonSlice } from '../../../../test/fixtures/daemon-slice.js';
import { until } from '../../../../test/fixtures/until.js';
import { InstanceRuntime } from './core/instance-runtime.js';
import { InstanceAutostart } from './startup/instance-autostart.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
});
afterAll(() => slice.dispose());

/** @returns The error of the request or of its operation. */
async function errorOf(method: 'POST' | 'PUT' | 'PATCH', path: string, body: object): Promise<string> {
  const answer = await slice.ask(method, path, body);
  return answer.status === 202 ? slice.outcome(answer) : answer.error;
}
const create = (name: string, post: object = {}, query = ''): Promise<string> =>
  errorOf('POST', `/1.0/instances${query}`, { name, source: { type: 'none' }, ...post });
const set = (name: string, config: ConfigMap): Promise<string> => errorOf('PATCH', `/1.0/instances/${name}`, { config });
const power = (name: string, action: string): Promise<string> => errorOf('PUT', `/1.0/instances/${name}/state`, { action, force: true });
const shown = (name: string): Promise<Instance> => slice.ok('GET', `/1.0/instances/${name}`);
const idOf = (name: string): number => slice.store.readNow((view) => getInstance(view, 'default', name)).id;
const specOf = (name: string): InstanceSpec | undefined => slice.get(InstanceRuntime).applied(idOf(name));

test('boot.autostart=last-state starts the instances that ran before the shutdown of the host, and no others', async () => {
  const config = { 'boot.autostart': 'last-state' };
  expect([await create('ran', { config, start: true }), await create('idle', { config })]).toEqual(['', '']);
  await slice.get(InstanceAutostart).stopAll();
  await slice.get(InstanceAutostart).startAll(new AbortController().signal);
  expect([(await shown('ran')).status, (await shown('idle')).status]).toEqual(['Running', 'Stopped']);
});

describe('security.protection.start', () => {
  const PROTECTED = { 'security.protection.start': 'true' };
  const REFUSAL = expect.stringContaining('Instance has startup protection enabled');

  test('refuses a start until it is unset, and autostart skips the instance without a warning', async () => {
    expect(await create('p1', { config: { ...PROTECTED, 'boot.autostart': 'true' }, start: true })).toEqual(REFUSAL);
    expect(await power('p1', 'start')).toEqual(REFUSAL);
    await slice.get(InstanceAutostart).startAll(new AbortController().signal);
    expect((await shown('p1')).status).toBe('Stopped');
    expect(JSON.stringify(await slice.ok('GET', '/1.0/warnings?recursion=1'))).not.toContain('protection');
    expect([await set('p1', { 'security.protection.start': 'false' }), await power('p1', 'start')]).toEqual(['', '']);
  });

  test('refuses a restart and a restore before the instance is stopped, and allows a resume', async () => {
    expect(await create('p2', { start: true })).toBe('');
    expect([await errorOf('POST', '/1.0/instances/p2/snapshots', { name: 's' }), await set('p2', PROTECTED)]).toEqual(['', '']);
    expect([await power('p2', 'restart'), await errorOf('PUT', '/1.0/instances/p2', { restore: 's' })]).toEqual([REFUSAL, REFUSAL]);
    expect([await power('p2', 'freeze'), await power('p2', 'start'), (await shown('p2')).status]).toEqual(['', '', 'Running']);
  });

  test('a guest that exits with boot.autorestart stays stopped, and is kept although it is ephemeral', async () => {
    expect(await create('p3', { start: true, ephemeral: true, config: { 'boot.autorestart': 'true' } })).toBe('');
    expect(await set('p3', PROTECTED)).toBe('');
    await slice
      .get(InstanceRuntime)
      .driver('container')
      .kill(specOf('p3') as InstanceSpec);
    await until(async () => (await shown('p3')).config['volatile.last_state.power'] === 'STOPPED', 20_000, 'the record of the stop');
    expect((await shown('p3')).status).toBe('Stopped');
  });
});

test.each([
  [{ 'systemd.credential.a/b': 'hunter2' }, 'Invalid credential name "a/b"'],
  [{ 'systemd.credential...': 'hunter2' }, 'Invalid credential name ".."'],
  [{ 'systemd.credential.': 'hunter2' }, 'Invalid credential name ""'],
  [{ 'systemd.credential-binary.a': 'hunter2!' }, 'it is not base64'],
  [{ 'systemd.credential.a': 'hunter2', 'systemd.credential-binary.a': 'YQ' }, 'Mutually exclusive keys'],
  [{ 'limits.memory.oom_priority': '1001' }, '1000'],
  [{ 'initial.secureboot.db': 'hunter2' }, 'Invalid initial.secureboot.db: Expected complete PEM blocks'],
])('%j is refused, and no error quotes a credential', async (config, reason) => {
  const error = await create('bad', { type: 'virtual-machine', config });
  expect(error).toContain(reason);
  expect(error).not.toContain('hunter2');
});

test.each(['container', 'virtual-machine'])('a restricted project refuses the OOM priority of a %s', async (type) => {
  await slice.ok('POST', '/1.0/projects', { name: type, config: { restricted: 'true' } });
  const config = { 'limits.memory.oom_priority': '-1000' };
  expect(await create('r1', { type, config, devices: { root: { type: 'disk', path: '/', pool: 'pool' } } }, `?project=${type}`)).toContain(
    'Use of low-level config "limits.memory.oom_priority"',
  );
});

test('server keys reach the drivers: an own lxcfs for containers, the CA for TPMs of VMs', async () => {
  const [certificate, key] = [slice.file('server.crt'), slice.file('server.key')];
  const setServer = (config: ConfigMap): Promise<string> => errorOf('PATCH', '/1.0', { config });
  expect(await setServer({ 'instances.tpm.platform_key': 'hunter2' })).toMatch(/^Invalid instances.tpm.platform_key: expected .* in PEM$/);
  expect(await setServer({ 'instances.tpm.platform_cert': certificate, 'instances.lxcfs.per_instance': 'true' })).toBe('');
  await slice.client('other');
  expect(await setServer({ 'instances.tpm.platform_key': slice.file('other.key') })).toContain('is not the key of');
  expect(await setServer({ 'instances.tpm.platform_key': key })).toBe('');
  const vm = { type: 'virtual-machine', start: true, config: { 'volatile.apply_nvram': 'true' } };
  expect([await create('s1', { start: true }), await create('s2', vm)]).toEqual(['', '']);
  expect([specOf('s1'), specOf('s2')]).toMatchObject([{ hasOwnLxcfs: true }, { tpmAuthority: { certificate, key } }]);
  expect((await shown('s2')).config).not.toHaveProperty(['volatile.apply_nvram']);
});

test('a container has its ID map after a rebuild, whatever its volatile keys say', async () => {
  expect(await create('mapped', { start: true, config: { 'security.idmap.isolated': 'true' } })).toBe('');
  const { idmap } = specOf('mapped') as ContainerSpec;
  expect(idmap.filter(({ containerId, hostId }) => containerId === 0 && hostId > 0)).not.toEqual([]);
  expect(await power('mapped', 'stop')).toBe('');
  expect(await errorOf('POST', '/1.0/instances/mapped/rebuild', { source: { type: 'none' } })).toBe('');
  expect(await set('mapped', { 'volatile.idmap.next': '[]', 'volatile.idmap.current': '[]' })).toBe('');
  expect(await power('mapped', 'start')).toBe('');
  expect(specOf('mapped')).toMatchObject({ privileged: false, idmap });
});

test('the overrides of a copy are judged by the restrictions, and change nothing in its source', async () => {
  await slice.ok('POST', '/1.0/projects', { name: 'strict', config: { restricted: 'true' } });
  await slice.ok('PUT', '/1.0/profiles/default?project=strict', { devices: { root: { type: 'disk', path: '/', pool: 'pool' } } });
  expect(await create('source', {}, '?project=strict')).toBe('');
  const before = await shown('source?project=strict');
  const source = { type: 'copy', source: 'source' };
  const overrides = [{ config: { 'security.privileged': 'true' } }, { devices: { host: { type: 'disk', source: '/', path: '/host' } } }];
  for (const override of overrides)
    expect(await create('copy', { source, ...override }, '?project=strict')).toContain('Failed checking if instance creation allowed');
  expect(await create('copy', { source, config: { 'user.a': 'b' } }, '?project=strict')).toBe('');
  expect(await shown('source?project=strict')).toEqual(before);
});

describe('instance types', () => {
  const LISTS: Readonly<Record<string, string>> = {
    'clouds.yaml': 'aws: {name: A}\ngce: {name: G}\n',
    'aws.yaml': 't2.micro: {cpu: 1.0, mem: 1.0}\nboth1: {cpu: 2, mem: 0.5, disk: 1073741824}\n',
    'gce.yaml': 'both1: {cpu: 4, mem: 8}\n',
  };
  const server = createServer(({ url = '' }, response) => {
    const list = LISTS[url.replace('/meta/instance-types/', '')];
    response.writeHead(list === undefined ? 404 : 200).end(list);
  });
  const useServer = (path = ''): Promise<void> =>
    slice.ok('PATCH', '/1.0', { config: { 'images.catalog_server': `http://127.0.0.1:${(server.address() as AddressInfo).port}${path}` } });
  beforeAll(async () => {
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    await useServer();
  });
  afterAll(() => void server.close());

  test.each([
    ['c2-m4-d20', '2', '4096MiB', '21474836480B'],
    ['t2.micro', '1', '1024MiB', undefined],
    ['aws:both1', '2', '512MiB', '1073741824B'],
  ])('%s sets the limits and the size of the root disk', async (type, cpu, memory, size) => {
    const name = type.replace(/\W/g, '');
    expect(await create(name, { instance_type: type })).toBe('');
    const { config, devices } = await shown(name);
    expect([config['limits.cpu'], config['limits.memory'], devices['root']?.['size']]).toEqual([cpu, memory, size]);
  });

  test('an unknown or ambiguous name is refused, and so is every name without the lists', async () => {
    expect(await create('bad', { instance_type: 'gce:t2.micro' })).toBe("Provided instance type doesn't exist: gce:t2.micro");
    expect(await create('bad', { instance_type: 'both1' })).toContain('Ambiguous instance type');
    await useServer('/empty');
    expect(await create('bad', { instance_type: 't2.micro' })).toContain('status 404. Check images.catalog_server');
  });
});
