import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { Server } from '@incus/api/server/server.js';
import { DaemonSlice } from '../../../../test/fixtures/daemon-slice.js';

/** What Incus 0.1 took away from LXD stays away, and whoever still asks for it is told what there is instead. */

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
});
afterAll(() => slice.dispose());

const MAAS = 'removed together with MAAS support';
const FAN = 'removed together with Fan networking';
const INSTANCES = 'removed, use /1.0/instances';

const server = (key: string, instead: string) => ['PATCH', '/1.0', { config: { [key]: 'x' } }, 400, instead] as const;
const network = (key: string) => ['POST', '/1.0/networks', { name: 'br0', config: { [key]: 'x' } }, 400, FAN] as const;
const profile = (key: string, instead: string) => ['PATCH', '/1.0/profiles/default', { config: { [key]: 'true' } }, 400, instead] as const;
const instance = (key: string, instead: string) =>
  ['POST', '/1.0/instances', { name: 'c', source: { type: 'none' }, config: { [key]: 'true' } }, 400, instead] as const;
const nic = (key: string) => {
  const devices = { eth0: { type: 'nic', nictype: 'bridged', parent: 'br0', [key]: 'x' } };
  return ['POST', '/1.0/instances', { name: 'c', source: { type: 'none' }, devices }, 400, MAAS] as const;
};

test.each([
  ['GET', '/1.0/containers', undefined, 404, INSTANCES],
  ['POST', '/1.0/containers', {}, 404, INSTANCES],
  ['GET', '/1.0/containers/c/state', undefined, 404, INSTANCES],
  ['GET', '/1.0/virtual-machines', undefined, 404, INSTANCES],
  ['DELETE', '/1.0/virtual-machines/v', undefined, 404, INSTANCES],
  server('core.trust_password', 'use trust tokens'),
  ...['api.key', 'api.url', 'domains', 'expiry'].map((key) => server(`candid.${key}`, 'use OpenID Connect')),
  ...['agent.private_key', 'agent.public_key', 'agent.url', 'agent.username', 'api.expiry', 'api.key', 'api.url', 'expiry'].map((key) =>
    server(`rbac.${key}`, 'use OpenFGA'),
  ),
  ...['api.key', 'api.url', 'machine'].map((key) => server(`maas.${key}`, MAAS)),
  ...['bridge.mode', 'fan.overlay_subnet', 'fan.underlay_subnet', 'fan.type'].map(network),
  ...[instance, profile].flatMap((on) => [
    on('security.devlxd', 'use security.guestapi)'),
    on('security.devlxd.images', 'use security.guestapi.images'),
    on('limits.network.priority', 'use limits.priority of NICs'),
  ]),
  ...['maas.subnet.ipv4', 'maas.subnet.ipv6'].map(nic),
] as const)('%s %s %j: %i, %s', async (method, path, body, status, instead) => {
  const answer = await slice.ask(method, path, body);
  expect([answer.status, answer.error]).toEqual([status, expect.stringContaining(instead)]);
});

test('trust passwords open nothing', async () => {
  await slice.listen();
  const stranger = await slice.client('stranger');
  const answer = await slice.askTls(stranger, 'POST', '/1.0/certificates', { type: 'client', name: 'x', password: 'x' });
  expect([answer.status, await slice.ok('GET', '/1.0/certificates')]).toEqual([403, []]);
});

test('shiftfs is no feature of kernels that anybody is told about', async () => {
  const { environment, api_extensions: extensions }: Server = await slice.ok('GET', '/1.0');
  expect(Object.keys(environment.kernel_features)).not.toContain('shiftfs');
  expect(extensions).not.toContain('container_syscall_intercept_shiftfs');
});
