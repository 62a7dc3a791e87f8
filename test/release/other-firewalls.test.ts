import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import type { Route, RouteCheck } from '@incus/api/ingress/route.js';
import type { Firewall } from '../fixtures/firewall-host.js';
import { fetchFrom, FirewalledServer, NEIGHBOUR, SERVER } from '../fixtures/firewalled-server.js';
import { until } from '../fixtures/until.js';

/** Real packets of containers and of a neighbour, through the real ufw and firewalld, and through the rules of Docker. Needs root. */

jest.setTimeout(300_000);

const MANAGE = 'config set network.manage_firewalls=true';
const UNMANAGE = 'config unset network.manage_firewalls';
const RELAY = `${SERVER}:8081`;
const FORWARD = '198.51.100.7';
const PUBLISHED = [RELAY, `${SERVER}:8082`, `${FORWARD}:8083`];

const SHOP = `kind: network
name: shop
type: mesh
config: {ipv4.address: 10.71.0.1/24, ipv4.nat: "true", ipv6.address: "fd42:71::1/64", raw.dnsmasq: no-resolv}
---
kind: instance
name: web
image: box
devices:
  eth0: {type: nic, network: shop}
  relay: {type: proxy, listen: "tcp:0.0.0.0:8081", connect: "tcp:127.0.0.1:80"}
  nat: {type: proxy, listen: "tcp:0.0.0.0:8082", connect: "tcp:127.0.0.1:80", connect.nic: "true", connect.source: client}
`;

function serverWith(...firewalls: Firewall[]): FirewalledServer {
  const server = new FirewalledServer();
  beforeAll(async () => {
    await server.start();
    for (const firewall of firewalls) await server.host.turnOn(firewall);
  });
  afterAll(() => server.stop());
  return server;
}

/** A guest on a mesh network, one on a bridge, and one with a routed NIC. @returns The warnings of the commands. */
function createGuests(server: FirewalledServer): string {
  const said = [
    server.incus('apply -f -', SHOP),
    server.incus('network create plain ipv4.address=10.72.0.1/24 ipv4.nat=true ipv6.address=none raw.dnsmasq=no-resolv'),
    server.incus(`network forward create plain ${FORWARD}`),
    server.incus(`network forward port add plain ${FORWARD} tcp 8083 10.72.0.5 80`),
    server.incus('launch box db', 'devices: {eth0: {type: nic, network: plain, ipv4.address: 10.72.0.5}}'),
    server.incus('launch box far', 'devices: {eth1: {type: nic, name: eth1, nictype: routed, ipv4.address: 10.73.0.5}}'),
  ];
  server.servePage('web');
  server.servePage('db');
  return said.join('');
}

async function untilAllPasses(server: FirewalledServer): Promise<void> {
  for (const guest of ['web', 'db']) await server.untilWorksIn(guest, `timeout 2 nslookup -type=a ${guest}.incus.`);
  for (const guest of ['web', 'db', 'far']) await server.untilWorksIn(guest, fetchFrom(NEIGHBOUR));
  for (const address of PUBLISHED) await server.untilAnswersLan(address);
  await until(() => server.findings() === '', 10_000, 'health to find no firewall');
  expect(server.doctor()).toMatchObject({ status: 'ok' });
}

describe.each(['Docker', 'ufw', 'firewalld', 'nftables'] as const)('beside %s', (firewall) => {
  const server = serverWith(firewall);
  const named = firewall === 'nftables' ? 'chain "inet own ' : `(${firewall})`;
  const dropsDhcp = firewall !== 'Docker';
  let untouched: string;

  test('doctor and a plan name the firewall before anything exists', () => {
    untouched = server.host.state();
    expect(server.doctor()).toMatchObject({ status: 'warning', detail: expect.stringContaining(named) });
    const notes = server.incus('apply -f - --dry-run', SHOP, 2);
    expect(notes).toMatch(/network shop: .*outgoing traffic/);
    expect(notes).toMatch(/instance web: .*port 8082\/tcp/);
    expect(notes.includes('network.manage_firewalls')).toBe(firewall !== 'nftables');
  });

  if (firewall !== 'nftables') {
    test('with the setting, later networks and ports work without a warning', async () => {
      expect(server.incus(MANAGE)).toBe('');
      expect(createGuests(server)).toBe('');
      await untilAllPasses(server);
    });

    test('the rules outlast a reload and a restart of the daemon, and are written once', async () => {
      server.host.reload(firewall);
      await untilAllPasses(server);
      const before = server.host.ok(`nft --handle --stateless list ruleset | grep -e 'incus-' -e comment`);
      await server.daemon.stop();
      await server.daemon.launch();
      await untilAllPasses(server);
      expect(server.host.ok(`nft --handle --stateless list ruleset | grep -e 'incus-' -e comment`)).toBe(before);
    });

    if (firewall !== 'Docker')
      test('it loads the rules while the daemon is stopped', async () => {
        await server.daemon.stop();
        server.host.reload(firewall);
        for (const address of PUBLISHED) await server.untilAnswersLan(address);
        await server.daemon.launch();
      });

    test('rules go with their instance and their network, and follow a rename', async () => {
      expect(server.host.state()).toMatch(/"shop"/);
      server.incus('delete --force web db far');
      server.incus('network delete shop');
      server.incus('network rename plain renamed');
      await until(() => !/"shop"|"plain"|8081|10\.73\.0\.5/.test(server.host.state()), 10_000, 'the rules to go');
      expect(server.host.state()).toMatch(/"renamed"/);
    });

    test('without the setting, the firewall is as it was', () => {
      expect(server.incus(UNMANAGE)).toBe('');
      expect(server.host.state()).not.toMatch(/"renamed"/);
      // The running firewalld keeps its empty zone until then.
      if (firewall === 'firewalld') server.host.reload(firewall);
      expect(server.host.state()).toBe(untouched);
      server.incus('network delete renamed');
    });
  }

  test('without the setting, commands, doctor and health say what is dropped, and no rule changes', async () => {
    const said = createGuests(server);
    for (const guest of ['web', 'db']) expect(said.includes(`Instance "${guest}" gets no IPv4 address`)).toBe(dropsDhcp);
    expect(said).toMatch(/drops outgoing traffic of instance "far"/);
    expect(server.worksIn('far', fetchFrom(NEIGHBOUR))).toBe(false);
    expect(server.answersLan(RELAY)).toBe(!dropsDhcp);
    expect(server.doctor()).toMatchObject({ status: 'error', detail: expect.stringContaining(named) });
    await until(() => server.findings().includes('port 8082/tcp'), 10_000, 'health to name the port');
    expect(server.host.state()).toBe(untouched);
  });

  test('the advice of doctor lets everything through, also after a reload', async () => {
    server.followAdvice();
    expect(server.doctor()).toMatchObject({ status: 'ok' });
    server.host.reload(firewall);
    await untilAllPasses(server);
  });
});

describe.each(['ufw', 'firewalld'] as const)('routes beside %s and Docker', (firewall) => {
  const server = serverWith(firewall, 'Docker');
  const FLOATING = '10.0.0.100';
  const visit = `curl -fsSLk --noproxy '*' --max-time 2 --connect-to ::${FLOATING}: http://shop.internal/group`;
  const answers = (): boolean => server.neighbour.run(visit).status === 0;
  const check = (): RouteCheck => server.query<[Route]>('/1.0/x-routes?recursion=1')[0].checks.proxy;
  const untilServed = (): Promise<void> => until(() => answers() && check().status === 'ok', 6_000, 'the route to answer');

  test('with the setting the route answers, and a restart of the daemon changes no rule', async () => {
    if (firewall === 'ufw') server.host.ok('ufw default deny outgoing');
    server.incus(`${MANAGE} ingress.floating_address=${FLOATING}`);
    server.incus('apply -f -', SHOP);
    server.servePage('web');
    server.incus('route add web shop.internal:80');
    await untilServed();
    const rules = (): string => server.host.ok(`nft --handle --stateless list ruleset | grep -e 'incus-' -e comment`);
    const before = rules();
    await server.daemon.stop();
    expect(answers()).toBe(true);
    await server.daemon.launch();
    await untilServed();
    expect(rules()).toBe(before);
  });

  test("without it the route's check names the port, and the advice of doctor opens it", async () => {
    server.incus(UNMANAGE);
    await until(() => check().status === 'failed', 6_000, 'the check to fail');
    expect(check().message).toMatch(new RegExp(`${firewall}.*port 443/tcp`));
    expect(answers()).toBe(false);
    server.followAdvice();
    await untilServed();
  });
});

describe('the setting opens no more than is needed', () => {
  const server = serverWith('Docker');

  test('"admin init" offers it', () => {
    server.incus('admin init', 'no\nno\nno\nno\nyes\nno\nyes\nno\n');
    expect(server.doctor().detail).toBe('The daemon keeps the needed rules in Docker');
    expect(createGuests(server)).toBe('');
  });

  test('guests do not reach a port that a container of Docker has not published', async () => {
    server.host.ok(
      `ip link add docker0 up type veth peer name inner netns ${server.neighbour.pid}; ip address add 172.17.0.1/16 dev docker0`,
    );
    server.neighbour.ok('ip address add 172.17.0.2/16 dev inner; ip link set inner up');
    await untilAllPasses(server);
    server.host.ok(fetchFrom('172.17.0.2'));
    expect(server.worksIn('db', fetchFrom('172.17.0.2'))).toBe(false);
  });

  test("the operator's own rule in FORWARD holds", async () => {
    server.host.ok('iptables -A FORWARD -i plain -p tcp --dport 80 -j REJECT');
    await until(() => !server.worksIn('db', fetchFrom(NEIGHBOUR)), 10_000, 'the rule to take effect');
    await server.untilWorksIn('web', fetchFrom(NEIGHBOUR));
    server.host.ok('iptables -D FORWARD -i plain -p tcp --dport 80 -j REJECT');
  });

  test('ufw gets its rules when it is turned on later, also if it denies outgoing traffic and IPv6', async () => {
    server.host.ok('ufw default deny outgoing; sed -i s/^IPV6=yes/IPV6=no/ /etc/default/ufw');
    await server.host.turnOn('ufw');
    await server.untilWorksIn('db', 'udhcpc -n -q -t 1 -s /bin/true');
    expect(server.doctor()).toMatchObject({ status: 'warning', detail: expect.stringMatching(/\(ufw\) drops .* over IPv6/) });
    server.followAdvice();
    await untilAllPasses(server);
  });

  test('a proxy that cannot listen does not open the port of a program of the host', async () => {
    server.host.serve('busybox', 'httpd', '-f', '-h', '/etc', '-p', '5432');
    await until(() => server.host.run(fetchFrom('127.0.0.1:5432')).status === 0, 10_000, 'the program of the host');
    server.incus('create box greedy', 'devices: {db: {type: proxy, listen: "tcp:0.0.0.0:5432", connect: "tcp:127.0.0.1:80"}}');
    server.incus('start greedy', '', 1);
    expect(server.doctor().status).toBe('ok');
    expect(server.answersLan(`${SERVER}:5432`)).toBe(false);
    expect(server.worksIn('db', fetchFrom('10.72.0.1:5432'))).toBe(false);
    expect(server.answersLan('10.72.0.5')).toBe(false);
  });

  test("the operator's own deny holds, and doctor reports it", () => {
    server.host.ok('ufw deny 8080:8081/tcp');
    expect(server.doctor()).toMatchObject({ status: 'warning', detail: expect.stringContaining('(ufw) drops port 8081/tcp') });
    expect(server.answersLan(RELAY)).toBe(false);
    expect(server.incus('apply -f - --dry-run', SHOP.replace('8081', '8080'), 2)).toContain('drops port 8080/tcp');
    server.followAdvice();
    expect(server.answersLan(RELAY)).toBe(true);
  });

  test('a port with NAT closes after a deny of the host port, and after one of the guest port', async () => {
    const published = `${SERVER}:8082`;
    server.host.ok('ufw prepend deny 8082/tcp');
    await until(() => !server.answersLan(published), 20_000, 'the port to close');
    expect(server.doctor().detail).toContain('drops port 8082/tcp');

    const [address] = server.daemon.ok(['list', 'web', '-f', 'csv', '-c', '4']).split(' ');
    const rule = `deny to ${address} port 80 proto tcp`;
    server.host.ok(`ufw delete deny 8082/tcp; ufw route prepend ${rule}`);
    await until(() => server.host.ok('nft list table inet incus').includes('dport 8082 dnat'), 20_000, 'the NAT to return');
    expect(server.answersLan(published)).toBe(false);
    expect(server.doctor().detail).toContain('drops port 8082/tcp of instance "web"');
    server.host.ok(`ufw route delete ${rule}`);
  });

  test('firewalld is not reloaded while that would drop rules', async () => {
    server.incus(UNMANAGE);
    await server.host.turnOn('firewalld');
    server.host.ok('ufw reload; firewall-cmd --add-port=2222/tcp; firewall-cmd --zone=trusted --add-interface=vpn0');
    server.incus(MANAGE);
    const refusal = 'may also change zone "public", zone "trusted", the rules of iptables';
    await until(() => server.findings().includes(refusal), 20_000, 'the refusal');
    server.host.ok('firewall-cmd --query-port=2222/tcp; ufw disable; firewall-cmd --reload');
    await untilAllPasses(server);
  });

  test('a bridge that was taken out of its zone returns', async () => {
    server.host.ok('firewall-cmd --zone=incus-managed --remove-interface=plain');
    await untilAllPasses(server);
  });

  test('the networks of projects share one entry of the zone', async () => {
    server.incus('project create tenant -c features.networks=true -c features.images=false');
    server.incus('network create own --project tenant --type=mesh ipv4.address=10.75.0.1/24 ipv4.nat=true ipv6.address=none');
    try {
      server.incus('launch box guest --project tenant --network own --storage default');
      await server.untilWorksIn('guest --project tenant', fetchFrom(NEIGHBOUR));
      expect(server.host.ok('firewall-cmd --zone=incus-managed --list-interfaces')).toContain('mesh+');
    } finally {
      server.incus('project delete tenant --force', 'yes\n');
    }
  });

  test('a launch says that all addresses of its network are leased', async () => {
    server.incus('network set plain ipv4.dhcp.ranges=10.72.0.5-10.72.0.6');
    expect(server.incus('launch box last --network plain')).toBe('');
    await server.untilWorksIn('last', 'ip address | grep 10.72.0.6');
    expect(server.incus('launch box more --network plain')).toMatch(
      /"more" gets no IPv4 address by DHCP. All addresses of network "plain"/,
    );
    expect(server.incus('restart --force last')).toBe('');
  });
});
