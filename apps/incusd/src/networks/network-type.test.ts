import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, expect, test } from '@jest/globals';
import { deviceKind } from '@incus/api/devices/device-config.js';
import { MEMBER_NETWORK_KEYS } from '@incus/api/networks/network-types.js';
import type { NetworkLease, NetworkState } from '@incus/api/networks/network.js';
import * as is from '@incus/api/values/value-checks.js';
import { invalid } from '@incus/base/fault.js';
import type { NetworkDriver, NetworkSpec, NicReservation, ReservedAddresses } from '@incus/drivers/network/driver.js';
import { interfaceState } from '@incus/drivers/network/links/interface-state.js';
import type { NetworkType } from '@incus/drivers/network/network-type.js';
import { registerNetworkType } from '@incus/drivers/network/registry.js';
import { NetworksSlice } from '../../../../test/fixtures/networks-slice.js';
import { configurationMetadata } from '../metadata/config-metadata.js';
import { admin, type KeyRules } from '@incus/api/values/key-rules.js';

// Follows docs/internals/checklists/network-type.md: a driver, a description of the type, and one call of the registry.

type Config = NetworkSpec['config'];

const CHECKS: KeyRules = { 'mesh.port': admin(is.optional(is.inRange(1, 65535))), 'mesh.endpoint': admin(is.anything) };

/** Stands in for the host: the configuration of each running network, by its name. */
const running = new Map<string, Config>();
const leftovers: string[] = [];

class MeshDriver implements NetworkDriver {
  readonly type = 'mesh';

  checkName(name: string): void {
    if (!name.startsWith('mesh')) throw invalid('The name must begin with "mesh"');
  }

  validate(_name: string, config: Config): void {
    for (const [key, value] of Object.entries(config))
      if (CHECKS[key] === undefined || CHECKS[key](value) !== undefined) throw invalid(`Invalid option ${key}`);
  }

  validateAddresses(): void {}

  async fill(_name: string, config: Config): Promise<Config> {
    return { 'mesh.port': '51820', ...config };
  }

  async resolveAuto(_name: string, config: Config): Promise<Config> {
    return config;
  }

  async converge({ name, config }: NetworkSpec): Promise<void> {
    running.set(name, config);
  }

  async applyRules(): Promise<void> {}

  async remove({ name }: Pick<NetworkSpec, 'name'>): Promise<void> {
    running.delete(name);
  }

  async removeLeftovers(name: string): Promise<void> {
    leftovers.push(name);
  }

  stop(network: Pick<NetworkSpec, 'name'>): Promise<void> {
    return this.remove(network);
  }

  rename(network: Pick<NetworkSpec, 'name'>): Promise<void> {
    return this.remove(network);
  }

  async reserve(_network: NetworkSpec, nic: NicReservation): Promise<ReservedAddresses> {
    return nic;
  }

  async release(): Promise<void> {}

  async leases(): Promise<NetworkLease[]> {
    return [];
  }

  state({ name }: Pick<NetworkSpec, 'name'>): Promise<NetworkState> {
    return interfaceState(name);
  }
}

const MESH: NetworkType = {
  ...{ name: 'mesh', code: 100, title: 'Mesh networks', nicType: 'bridged', memberKeys: ['mesh.endpoint'] },
  ...{ nicRoutesOnHost: true, nicFiltersOnHost: true },
  capabilities: {
    hostInterface: 'own',
    exclusiveParent: false,
    routedBy: 'external',
    canBeUplink: false,
    spansMembers: true,
    allowedInProjects: true,
    appliesAfterCommit: false,
    namedAclSubjects: false,
    forwards: undefined,
    loadBalancers: false,
    peering: false,
  },
  keys: { checks: CHECKS, texts: { 'mesh.port': ['UDP port of the tunnels.', '`51820`'], 'mesh.endpoint': ['Address of this member.'] } },
  externalInterfaces: () => [],
  createDriver: () => new MeshDriver(),
  createFakeDriver: () => new MeshDriver(),
};

let slice: NetworksSlice;
let unregister: () => void;
beforeAll(() => void (unregister = registerNetworkType(MESH)));
afterAll(() => unregister());
beforeEach(async () => {
  running.clear();
  slice = await NetworksSlice.start();
  await slice.ok('POST', '/1.0/networks', { name: 'mesh0', type: 'mesh' });
});
afterEach(() => slice.dispose());

test('a network of a registered type is created, changed, renamed and deleted through its driver', async () => {
  expect(await slice.ok('GET', '/1.0/networks/mesh0')).toMatchObject({ type: 'mesh', status: 'Created', config: { 'mesh.port': '51820' } });
  expect((await slice.ask('PATCH', '/1.0/networks/mesh0', { config: { 'mesh.port': '0' } })).error).toBe('Invalid option mesh.port');
  await slice.ok('PATCH', '/1.0/networks/mesh0', { config: { 'mesh.port': '7' } });
  await slice.ok('POST', '/1.0/networks/mesh0', { name: 'mesh1' });
  expect([...running]).toEqual([['mesh1', { 'mesh.port': '7' }]]);
  await slice.ok('DELETE', '/1.0/networks/mesh1');
  expect(running.size).toBe(0);
});

test('after a restart its networks are started and its driver is asked about leftovers', async () => {
  await slice.stop();
  running.clear();
  mkdirSync(join(slice.dir, 'networks', 'mesh9'));
  slice = await NetworksSlice.start(slice.dir);
  await slice.reconciler.start();
  expect([...running.keys()]).toEqual(['mesh0']);
  expect(leftovers).toEqual(['mesh9']);
});

test.each([
  ['forwards', 'forwards'],
  ['load-balancers', 'load balancers'],
  ['peers', 'peering'],
])('without the capability, a request for %s is refused', async (path, feature) => {
  expect((await slice.ask('GET', `/1.0/networks/mesh0/${path}`)).error).toBe(`Network driver "mesh" does not support ${feature}`);
});

test('with the capability, a project can have such a network', async () => {
  await slice.sql(
    `INSERT INTO projects (id, name, description) VALUES (2, 'own', '')`,
    `INSERT INTO projects_config (project_id, key, value) VALUES (2, 'features.networks', 'true')`,
  );
  await slice.ok('POST', '/1.0/networks?project=own', { name: 'mesh2', type: 'mesh' });
  expect(await slice.ok('GET', '/1.0/networks/mesh2?project=own')).toMatchObject({ type: 'mesh', project: 'own' });
});

test('a NIC on it gets the declared NIC type and keeps it from being deleted', async () => {
  const findNetwork = (name: string) => ({ name, type: 'mesh', status: 'Created', config: {} });
  expect(deviceKind({ type: 'nic', network: 'mesh0' }, { project: 'default', findNetwork })).toBe('nic-bridged');
  await slice.addInstance('web', { network: 'mesh0' });
  expect((await slice.ask('DELETE', '/1.0/networks/mesh0')).error).toBe('The network is currently in use');
});

test('its keys are in the configuration metadata, and its member keys are member-specific', () => {
  const keys = configurationMetadata().configs['network_mesh']?.['common']?.keys ?? [];
  expect(keys.flatMap((key) => Object.keys(key))).toEqual(['mesh.endpoint', 'mesh.port', 'user.*']);
  expect(MEMBER_NETWORK_KEYS.has('mesh.endpoint')).toBe(true);
});

test('a type cannot take the name or the code of another type', () => {
  expect(() => registerNetworkType({ ...MESH, code: 101 })).toThrow('registered once');
  expect(() => registerNetworkType({ ...MESH, name: 'other', code: 0 })).toThrow('code of its own');
});
