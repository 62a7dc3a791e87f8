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
import { configurationMetadata } from '../daemon/metadata/config-metadata.js';
import { admin, type KeyRules } from '@incus/api/values/key-rules.js';

// Follows docs/internals/checklists/network-type.md: a driver, a description of the type, and one call of the registry.

type Config = NetworkSpec['config'];

const CHECKS: KeyRules = { 'wire.port': admin(is.optional(is.inRange(1, 65535))), 'wire.endpoint': admin(is.anything) };

/** Stands in for the host: the configuration of each running network, by its name. */
const running = new Map<string, Config>();
const leftovers: string[] = [];

class WireDriver implements NetworkDriver {
  readonly type = 'wire';

  checkName(name: string): void {
    if (!name.startsWith('wire')) throw invalid('The name must begin with "wire"');
  }

  validate(_name: string, config: Config): void {
    for (const [key, value] of Object.entries(config))
      if (CHECKS[key] === undefined || CHECKS[key](value) !== undefined) throw invalid(`Invalid option ${key}`);
  }

  validateAddresses(): void {}

  async fill(_name: string, config: Config): Promise<Config> {
    return { 'wire.port': '51820', ...config };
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

const WIRE: NetworkType = {
  ...{ name: 'wire', code: 200, title: 'Wire networks', nicType: 'bridged', memberKeys: ['wire.endpoint'] },
  ...{ nicRoutesOnHost: true, nicFiltersOnHost: true },
  guide: { label: 'Wire', summary: 'For tests.', manual: 'networks/networks' },
  capabilities: {
    hostInterface: 'own',
    exclusiveParent: false,
    routedBy: 'external',
    canBeUplink: false,
    spansMembers: true,
    allowedInProjects: true,
    appliesAfterCommit: false,
    portsInDatabase: false,
    namedAclSubjects: false,
    forwards: undefined,
    loadBalancers: false,
    peering: false,
  },
  keys: { checks: CHECKS, texts: { 'wire.port': ['UDP port of the tunnels.', '`51820`'], 'wire.endpoint': ['Address of this member.'] } },
  flows: () => [],
  externalInterfaces: () => [],
  createDriver: () => new WireDriver(),
  createFakeDriver: () => new WireDriver(),
};

let slice: NetworksSlice;
let unregister: () => void;
beforeAll(() => void (unregister = registerNetworkType(WIRE)));
afterAll(() => unregister());
beforeEach(async () => {
  running.clear();
  slice = await NetworksSlice.start();
  await slice.ok('POST', '/1.0/networks', { name: 'wire0', type: 'wire' });
});
afterEach(() => slice.dispose());

test('a network of a registered type is created, changed, renamed and deleted through its driver', async () => {
  expect(await slice.ok('GET', '/1.0/networks/wire0')).toMatchObject({ type: 'wire', status: 'Created', config: { 'wire.port': '51820' } });
  expect((await slice.ask('PATCH', '/1.0/networks/wire0', { config: { 'wire.port': '0' } })).error).toBe('Invalid option wire.port');
  await slice.ok('PATCH', '/1.0/networks/wire0', { config: { 'wire.port': '7' } });
  await slice.ok('POST', '/1.0/networks/wire0', { name: 'wire1' });
  expect([...running]).toEqual([['wire1', { 'wire.port': '7' }]]);
  await slice.ok('DELETE', '/1.0/networks/wire1');
  expect(running.size).toBe(0);
});

test('after a restart its networks are started and its driver is asked about leftovers', async () => {
  await slice.stop();
  running.clear();
  mkdirSync(join(slice.dir, 'networks', 'wire9'));
  slice = await NetworksSlice.start(slice.dir);
  await slice.reconciler.start();
  expect([...running.keys()]).toEqual(['wire0']);
  expect(leftovers).toEqual(['wire9']);
});

test.each([
  ['forwards', 'forwards'],
  ['load-balancers', 'load balancers'],
  ['peers', 'peering'],
])('without the capability, a request for %s is refused', async (path, feature) => {
  expect((await slice.ask('GET', `/1.0/networks/wire0/${path}`)).error).toBe(`Network driver "wire" does not support ${feature}`);
});

test('with the capability, a project can have such a network', async () => {
  await slice.sql(
    `INSERT INTO projects (id, name, description) VALUES (2, 'own', '')`,
    `INSERT INTO projects_config (project_id, key, value) VALUES (2, 'features.networks', 'true')`,
  );
  await slice.ok('POST', '/1.0/networks?project=own', { name: 'wire2', type: 'wire' });
  expect(await slice.ok('GET', '/1.0/networks/wire2?project=own')).toMatchObject({ type: 'wire', project: 'own' });
});

test('a NIC on it gets the declared NIC type and keeps it from being deleted', async () => {
  const findNetwork = (name: string) => ({ name, type: 'wire', status: 'Created', config: {} });
  expect(deviceKind({ type: 'nic', network: 'wire0' }, { project: 'default', findNetwork })).toBe('nic-bridged');
  await slice.addInstance('web', { network: 'wire0' });
  expect((await slice.ask('DELETE', '/1.0/networks/wire0')).error).toBe('The network is currently in use');
});

test('its keys are in the configuration metadata, and its member keys are member-specific', () => {
  const keys = configurationMetadata().configs['network_wire']?.['common']?.keys ?? [];
  expect(keys.flatMap((key) => Object.keys(key))).toEqual(['user.*', 'wire.endpoint', 'wire.port']);
  expect(MEMBER_NETWORK_KEYS.has('wire.endpoint')).toBe(true);
});

test('a type cannot take the name or the code of another type', () => {
  expect(() => registerNetworkType({ ...WIRE, code: 201 })).toThrow('registered once');
  expect(() => registerNetworkType({ ...WIRE, name: 'other', code: 0 })).toThrow('code of its own');
});
