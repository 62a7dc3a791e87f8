import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { listLoadBalancers } from '@incus/db/repositories/networks/network-load-balancers.repository.js';
import { putOwnContent, readMemberContent, readServerContent } from '@incus/db/transfer/member-content.js';
import { NetworksSlice } from '../../../../../test/fixtures/networks-slice.js';
import { contentOf } from '../../cluster/join/applicant-content.js';
import { portProblems } from './joining-ports.js';

let server: NetworksSlice;
let cluster: NetworksSlice;

const [OWN_MAC, OTHER_MAC] = ['10:66:6a:00:00:01', '10:66:6a:00:00:02'];
const CONFIG = { 'ipv4.address': '10.9.0.1/24', 'ipv6.address': 'fd42:9::1/64' };
const setRange = (slice: NetworksSlice, range: string) =>
  slice.ok('PATCH', '/1.0/networks/net0', { config: { 'ipv4.dhcp.ranges': range } });

beforeEach(async () => {
  [server, cluster] = [await NetworksSlice.start(), await NetworksSlice.start()];
  for (const slice of [server, cluster]) await slice.ok('POST', '/1.0/networks', { name: 'net0', type: 'mesh', config: CONFIG });
  await setRange(server, '10.9.0.7-10.9.0.7');
  await server.addInstance('own', { network: 'net0', hwaddr: OWN_MAC }, { id: 1 });
});
afterEach(() => Promise.all([server.dispose(), cluster.dispose()]));

const run = () => server.sql("INSERT INTO instances_config (instance_id, key, value) VALUES (1, 'volatile.last_state.power', 'RUNNING')");
const addBalancer = () =>
  server.sql(
    "INSERT INTO networks_load_balancers (network_id, listen_address, description, backends, ports) VALUES (1, '192.0.2.1', '', '[]', '[]')",
  );
const addOther = (nic: object) => cluster.addInstance('other', { network: 'net0', hwaddr: OTHER_MAC, ...nic }, { id: 1 });
const problems = (ignored: readonly number[] = []): string[] =>
  server.store
    .readNow((view) => contentOf(view, { id: 1, name: 'none' }))
    .ports.flatMap((port) => cluster.store.readNow((view) => portProblems(view, port, new Set(ignored))));

async function addressAfterJoin(): Promise<string | undefined> {
  const content = server.store.readNow((view) => readServerContent(view, 1));
  for (const _time of [1, 2]) await putOwnContent(cluster.store, content, 1);
  return cluster.store.readNow((view) => view.get<{ ipv4: string }>("SELECT ipv4 FROM mesh_ports WHERE name = 'own'"))?.ipv4;
}

test('a running instance keeps its address, and a load balancer comes along', async () => {
  await run();
  await addBalancer();
  expect(problems()).toEqual([]);
  expect(await addressAfterJoin()).toBe('10.9.0.7');
  expect(cluster.store.readNow((view) => listLoadBalancers(view))).toHaveLength(1);
});

test('a member that leaves takes the addresses of its instances along, and no listen address', async () => {
  await addBalancer();
  const kept = JSON.stringify(server.store.readNow((view) => readMemberContent(view, 1, () => false)));
  expect(kept).toContain('"ipv4":"10.9.0.7"');
  expect(kept).not.toContain('192.0.2.1');
});

test('an address that is taken is replaced for a stopped instance, and blocks the join of a running one', async () => {
  await addOther({ 'ipv4.address': '10.9.0.7' });
  expect(problems()).toEqual([]);
  await run();
  expect(problems()).toEqual([expect.stringContaining('which belongs to instance "other" in the cluster: stop the instance')]);
  expect(problems([1])).toEqual([]);
  expect(await addressAfterJoin()).toMatch(/^10\.9\.0\.(?!7$)/);
});

test("a running instance needs an address of the cluster's range, and not that of the new member", async () => {
  await run();
  await setRange(server, '10.9.0.253-10.9.0.253');
  expect(problems()).toEqual([expect.stringContaining('this server needs for itself')]);
  await setRange(server, '10.9.0.7-10.9.0.7');
  await setRange(cluster, '10.9.0.100-10.9.0.200');
  expect(problems()).toEqual([expect.stringContaining('DHCP settings do not give out')]);
});

test('a static address or a MAC address that is taken blocks the join of a stopped instance too', async () => {
  await addOther({ 'ipv4.address': '10.9.0.9' });
  await server.addInstance('static', { network: 'net0', hwaddr: '10:66:6a:00:00:03', 'ipv4.address': '10.9.0.9' }, { id: 2 });
  await server.addInstance('twin', { network: 'net0', hwaddr: OTHER_MAC }, { id: 3 });
  expect(problems()).toEqual([
    expect.stringMatching(/"static" has 10\.9\.0\.9 .* a different ipv4\.address/),
    expect.stringMatching(/"twin" has MAC address .* a different hwaddr/),
  ]);
});
