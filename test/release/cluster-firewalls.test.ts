import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { shellCommand } from '@incus/base/shell-command.js';
import { programOf, TestDaemon } from '../fixtures/daemon.js';
import { fetchFrom, FirewalledServer, NEIGHBOUR, SERVER } from '../fixtures/firewalled-server.js';
import { until } from '../fixtures/until.js';

/** A mesh network between a member with ufw and one with firewalld. Needs root. */

jest.setTimeout(300_000);

const server = new FirewalledServer();
let second: TestDaemon | undefined;

const WEB = `kind: instance
name: web
image: box
location: two
devices:
  eth0: {type: nic, network: net0}
  http: {type: proxy, listen: "tcp:0.0.0.0:8081", connect: "tcp:127.0.0.1:80"}
`;

beforeAll(async () => {
  await server.start();
  server.host.ok('ufw allow 8443,18443/tcp');
  await server.host.turnOn('ufw');
  await server.neighbour.turnOn('firewalld');
  server.neighbour.ok(
    'firewall-cmd --add-port=8443/tcp --add-port=18443/tcp; firewall-cmd --permanent --add-port=8443/tcp --add-port=18443/tcp',
  );
  server.incus(`config set core.https_address=${SERVER}:8443`);
  server.incus('cluster enable one');
  const token = server.daemon.ok(['cluster', 'add', 'two', '--quiet'], { client: 'ours' }).trim();
  second = await TestDaemon.start({ name: 'firewalls', within: server.neighbour.within });
  const cluster = { enabled: true, server_address: `${NEIGHBOUR}:8443`, cluster_token: token };
  // The client itself connects to the cluster, so it must run on the LAN.
  const init = shellCommand(
    'env',
    `INCUS_DIR=${second.dir}`,
    `INCUS_CONF=${second.dir}/client`,
    programOf('ours'),
    'admin',
    'init',
    '--preseed',
  );
  server.neighbour.ok(`${shellCommand('echo', JSON.stringify({ cluster }))} | ${init}`);
  server.incus('network create net0 --type=mesh mesh.encrypted=false ipv4.address=10.74.0.1/24 ipv6.address=none raw.dnsmasq=no-resolv');
});

afterAll(async () => {
  try {
    await server.stop();
  } finally {
    await second?.discard();
  }
});

test('a plan is judged by the member that will run the instance, and health names both', async () => {
  const notes = server.incus('apply -f - --dry-run', WEB, 2);
  expect(notes).toMatch(/\(firewalld\) drops DHCP, .*tunnels of network "net0"/);
  expect(notes).toMatch(/port 8081\/tcp of instance "web". "incus admin doctor --target two"/);
  await until(() => ['(ufw)', '(firewalld)'].every((name) => server.findings().includes(name)), 10_000, 'health to name both');
});

test('one setting opens the tunnel on both members, also with encryption', async () => {
  server.incus('config set network.manage_firewalls=true');
  await until(() => server.findings() === '', 20_000, 'both members to have their rules');
  server.incus('apply -f -', WEB);
  server.incus('launch box client --network net0 --target one');
  server.servePage('web');
  await server.untilWorksIn('client', fetchFrom('web'));
  server.incus('network set net0 mesh.encrypted=true');
  await until(() => server.host.state().includes('51849'), 10_000, 'the rule for WireGuard');
  await server.untilWorksIn('client', fetchFrom('web'));
});

test('a published port moves with its instance', async () => {
  await until(() => server.host.run(fetchFrom(`${NEIGHBOUR}:8081`)).status === 0, 10_000, 'the port on the second member');
  server.incus('stop --force web');
  server.incus('move web --target one');
  server.incus('start web');
  server.servePage('web');
  await server.untilAnswersLan(`${SERVER}:8081`);
  await until(() => !server.neighbour.state().includes('8081'), 10_000, 'the second member to close the port');
});
