/** The table of the security page, with real packets on one server. Each test builds on those before it. Needs root. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { SingleServer } from '../fixtures/reachability/single-server.js';
import { OPEN_CELLS, renderedTable } from '../fixtures/reachability/table.js';
import { until } from '../fixtures/until.js';
import { ROOT } from '../harness/root.js';

jest.setTimeout(240_000);

let server: SingleServer;
const admin = (script: string): Promise<string> => server.matrix.admin(script);
const refusal = (command: string): Promise<string> => admin(`if ${command} 2>&1; then exit 1; fi`);
const addressOf = (guest: string): Promise<string> => admin(`incus list ${guest} -f csv -c 4 | cut -d' ' -f1`);
const inNetworkOf = (guest: string): string =>
  `nsenter --net --target "$(incus query '/1.0/instances/${guest}/state?project=ci' | jq .pid)"`;

async function untilOpens(...cells: string[]): Promise<void> {
  const probe = await server.matrix.probe();
  let opened: string[] = [];
  const isAsWanted = async (): Promise<boolean> => (opened = [...(await probe()).difference(OPEN_CELLS)].sort()).join() === cells.join();
  await until(isAsWanted, 20_000, 'the grant').catch(() => undefined);
  expect(opened).toEqual(cells);
}

beforeAll(async () => {
  server = await SingleServer.start();
  await server.build();
});
afterAll(() => server.dispose());

test('the security page shows the table', () => {
  expect(readFileSync(join(ROOT, 'docs/access/security.md'), 'utf8')).toContain(renderedTable());
});

test('a new server', () => server.matrix.expectTable());

test('after renames, a restore and a reboot', async () => {
  await server.matrix.renameLockedService();
  await admin(`incus project set ci restricted.snapshots=allow
    for project in team ci; do
      export INCUS_PROJECT=$project; name=$(incus list -f csv -c n | head -n 1)
      incus snapshot create $name before; incus snapshot restore $name before
      incus stop -f $name-web; incus rename $name-web $name-renamed; incus start $name-renamed
    done`);
  await server.reboot();
  await server.matrix.expectTable();
});

test('a grant opens what it names, also for running guests', async () => {
  await admin(`incus project set team restricted.networks.reach=192.168.77.9:9100
    incus project set ci restricted.networks.reach=${await addressOf('mine-web')}
    incus network set incusbr0 ipv4.nat.inbound=192.168.77.0/24`);
  await untilOpens('colleague > device', 'lan > owner', 'lan > tenant', 'tenant > owner');
  await admin(`for project in team ci; do incus project unset $project restricted.networks.reach; done
    incus network unset incusbr0 ipv4.nat.inbound`);
  await untilOpens();
});

test("a tenant's guest gets no address of a neighbour, by its own means or by its configuration", async () => {
  const [victim, own] = [await addressOf('mine-web'), await addressOf('ci$ --project ci')];
  const inGuest = inNetworkOf('ci');
  const from = (address: string): string =>
    `${inGuest} curl -qs --noproxy '*' -m 2 --interface ${address} http://203.0.113.9:9100/ || true`;
  await admin(`${inGuest} ip address add ${victim}/32 dev eth0; ${inGuest} busybox arping -U -c 1 -s ${victim} -I eth0 ${victim}`);
  expect(await admin(`${from(victim)}; ${from(own)}`)).toBe('reached');
  expect(await admin(`ip neighbour show ${victim}`)).not.toContain(await admin('incus config get ci volatile.eth0.hwaddr --project ci'));
  await admin(`${inGuest} ip address delete ${victim}/32 dev eth0`);
  expect(await refusal(`incus config device override ci eth0 ipv4.address=${victim} --project ci`)).toContain(
    'in use outside this project',
  );
});

test("a tenant's new guest on a bridge can use the address that it gets", async () => {
  await admin('incus launch -q local:box:1 fresh --project ci');
  const fetch = `${inNetworkOf('fresh')} curl -qs --noproxy '*' -m 2 http://203.0.113.9:9100/ || true`;
  await until(async () => (await admin(fetch)) === 'reached', 4_000, 'the public page');
  await admin('incus delete --force fresh --project ci');
});

test('a guest loses a NIC on the LAN when its project is restricted, and gets it back with the grant', async () => {
  await admin(`incus network create lan --type macvlan parent=eth0
    incus project set ci restricted.devices.nic=allow; incus network attach lan ci eth1 eth1 --project ci`);
  const becomes = (links: string): Promise<void> =>
    until(async () => (await admin('incus exec ci --project ci -- ls /sys/class/net | grep eth | paste -s')) === links, 20_000, links);
  await admin('incus project unset ci restricted.devices.nic');
  await becomes('eth0');
  await server.daemon.stop();
  await server.daemon.launch();
  await admin('incus config set ci user.note=changed --project ci; incus project set ci restricted.networks.access=incusbr0,lan');
  await becomes('eth0\teth1');
  await admin('incus network detach lan ci eth1 --project ci; incus project unset ci restricted.networks.access');
});

test('a network on the LAN needs a grant, and so does a download from there', async () => {
  await admin('incus network create office --type macvlan parent=eth0');
  expect(await refusal('incus network attach office ci eth1 --project ci')).toContain('restricted.networks.access');
  for (const [url, protocol] of [
    ['https://10.0.0.2', 'simplestreams'],
    ['https://localhost:8443', 'incus'],
    ['https://127.0.0.1:8443', 'oci'],
    ['https://10.0.0.2', 'oci'],
  ]) {
    const body = JSON.stringify({ source: { type: 'image', mode: 'pull', server: url, protocol, alias: 'box' } });
    expect(await refusal(`incus query --wait -X POST '/1.0/images?project=team' -d '${body}'`)).toContain('restricted.networks.reach');
  }
});

test("a published port obeys ACLs, and the host's firewall", async () => {
  const answers = async (port: number): Promise<boolean> =>
    (await server.neighbour(`curl -qs --noproxy '*' -m 1 http://10.0.0.1:${port}/ || true`)) === 'reached';
  const becomes = (port: number, isOpen: boolean): Promise<void> =>
    until(async () => (await answers(port)) === isOpen, 20_000, `port ${port} to be ${isOpen ? 'open' : 'closed'}`);
  await admin('incus config device add mine-web web proxy listen=tcp:0.0.0.0:9300 connect=tcp:127.0.0.1:80');
  await becomes(9300, true);
  await admin(`incus network acl create web; incus network acl rule add web ingress action=reject protocol=tcp destination_port=80
    incus network set incusbr0 security.acls=web security.acls.default.ingress.action=allow security.acls.default.egress.action=allow`);
  await becomes(9300, false);
  await admin('incus network unset incusbr0 security.acls');
  await becomes(9300, true);

  await admin(`nft 'add table inet own; add chain inet own in { type filter hook input priority 0; }
    add rule inet own in ip saddr 10.0.0.2 tcp dport 9200 drop'`);
  await becomes(9200, false);
  await admin('nft delete table inet own');
  await until(async () => (await admin('nft list table inet incus')).includes('dport 9200 dnat'), 20_000, 'the NAT to return');
});

test('a flushed firewall lets no guest of a restricted project reach the host or the LAN', async () => {
  const probe = await server.matrix.probe();
  process.kill(server.daemon.pid, 'SIGSTOP');
  try {
    await admin('nft flush ruleset');
    await server.neighbour('ip route replace default via 10.0.0.1');
    const leaks = [...(await probe()).difference(OPEN_CELLS)];
    expect(leaks.filter((cell) => /colleague|^tenant > (?!owner)|^(lan|internet) > (owner|tenant)/.test(cell))).toEqual([]);
  } finally {
    process.kill(server.daemon.pid, 'SIGCONT');
  }
  await until(async () => (await admin('nft list ruleset')).includes('closed_fwd'), 20_000, 'the repair');
  await server.matrix.expectTable();
});
