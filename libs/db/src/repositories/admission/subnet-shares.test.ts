import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { INCUS_NETWORK_TYPES } from '@incus/api/networks/network-types.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { NetworksSlice } from '../../../../../test/fixtures/networks-slice.js';
import { getInstance, updateInstance } from '../instances/instances.repository.js';
import { getProfile, insertProfile, updateProfile } from '../projects/profiles.repository.js';

let slice: NetworksSlice;
let lastId = 100;
beforeAll(async () => void (slice = await NetworksSlice.start()));
afterAll(() => slice.dispose());

const SMALL = { 'ipv4.address': '10.9.0.1/27', 'ipv6.address': 'fd42:9::1/64' };
const TOO_MANY = 'Too many NICs on the shared network';

const rowsOf = (table: string, id: number, config: ConfigMap): string[] =>
  Object.entries(config).map(
    ([key, value]) => `INSERT INTO ${table}s_config (${table}_id, key, value) VALUES (${id}, '${key}', '${value}')`,
  );

/** A restricted project with the instances `a` and `b`, and a network. */
async function tenant(config: ConfigMap, type: 'bridge' | 'ovn' = 'bridge', isOwnNetwork = false) {
  const id = (lastId += 100);
  const name = `n${id}`;
  const features = { 'features.profiles': 'true', 'features.networks': String(isOwnNetwork) };
  await slice.sql(
    `INSERT INTO projects (id, name, description) VALUES (${id}, '${name}', '')`,
    ...rowsOf('project', id, { restricted: 'true', ...features }),
    `INSERT INTO networks (id, project_id, name, description, state, type) VALUES (${id}, ${isOwnNetwork ? id : 1}, '${name}', '', 1, ${INCUS_NETWORK_TYPES[type].code})`,
    ...rowsOf('network', id, config),
  );
  for (const instance of ['a', 'b']) await slice.addInstance(instance, { network: name }, { id: (lastId += 100), project: id });
  const nics = (count: number): DevicesMap =>
    Object.fromEntries(Array.from({ length: count }, (_, index) => [`eth${index}`, { type: 'nic', network: name }]));
  const give = (instance: string, count: number): Promise<void> =>
    slice.store.transaction(async (tx) => {
      const stored = getInstance(tx, name, instance);
      await updateInstance(tx, stored.id, name, { ...stored, devices: nics(count) });
    });
  return { id, name, nics, give };
}

test.each(['bridge', 'ovn'] as const)('the instances of a project share an eighth of a subnet for further NICs: %s', async (type) => {
  const { give } = await tenant(SMALL, type);
  await give('a', 4);
  await expect(give('b', 3)).rejects.toThrow(/may have one for each instance and 4 more, and would have 5 more/);
  await give('b', 2);
});

test.each<ConfigMap>([
  { 'ipv4.address': '10.9.0.1/16', 'ipv4.dhcp.ranges': '10.9.0.2-10.9.0.5, 10.9.1.2-10.9.1.5' },
  { 'ipv4.address': 'none', 'ipv6.address': 'fd42:9::1/64', 'ipv6.dhcp.ranges': '::10-::17' },
])('narrow DHCP ranges count instead of the subnet: %j', async (config) => {
  const { give } = await tenant(config);
  await give('a', 2);
  await expect(give('a', 3)).rejects.toThrow(TOO_MANY);
});

test('the NICs of a profile count for each of its instances', async () => {
  const { id, name, nics } = await tenant(SMALL);
  await slice.store.transaction((tx) => insertProfile(tx, { id, name }, 'many', { description: '', config: {}, devices: {} }));
  const profile = slice.store.readNow((view) => getProfile(view, name, 'many'));
  await slice.sql(
    `INSERT INTO instances_profiles (instance_id, profile_id) SELECT id, ${profile.id} FROM instances WHERE project_id = ${id}`,
  );
  const give = (count: number) => slice.store.transaction((tx) => updateProfile(tx, profile.id, { ...profile, devices: nics(count) }));
  await give(3);
  await expect(give(4)).rejects.toThrow(TOO_MANY);
});

test('a project above its share can edit its instances, and gets no more NICs', async () => {
  const { id, give } = await tenant(SMALL);
  await slice.sql(...rowsOf('project', id, { 'restricted.devices.nic': 'allow' }));
  await give('a', 20);
  await slice.sql(`DELETE FROM projects_config WHERE project_id = ${id} AND key = 'restricted.devices.nic'`);
  await give('a', 20);
  await give('a', 19);
  await give('b', 1);
  await expect(give('a', 20)).rejects.toThrow(TOO_MANY);
});

test("a project's own network, and one without addresses, have no such limit", async () => {
  await (await tenant(SMALL, 'ovn', true)).give('a', 20);
  await (await tenant({ 'ipv4.address': 'none' })).give('a', 20);
});
