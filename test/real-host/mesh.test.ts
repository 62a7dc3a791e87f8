import { join } from 'node:path';
import { afterAll, describe, expect, test } from '@jest/globals';
import { TestDaemon } from '../fixtures/daemon.js';
import { ROOT } from '../harness/root.js';
import { invite } from './cluster.js';
import { fetchIn } from './first-day.js';
import { NEIGHBOUR_ADDRESS } from './recipes.mjs';
import { scenario } from './scenario.js';
import type { Server } from './server.js';

const ACL = `ingress: [{action: allow, state: enabled, protocol: tcp, destination_port: "80"}]
egress: [{action: allow, state: enabled}]`;

/** The guest serves its name on the ports 80 and 81. */
async function launch(server: Server, name: string, options = ''): Promise<void> {
  await server.ok(`incus create busybox ${name} --network net0 ${options}
    echo ${name} | incus file push - ${name}/root/index.html
    printf '%s\\n' ::sysinit:/etc/rc '::respawn:/bin/busybox httpd -f -h /root -p '{80,81} | incus file push - ${name}/etc/inittab
    incus start ${name}`);
}

async function expectOnlyPort80(server: Server, from: string, to: string): Promise<void> {
  expect(await server.eventually(fetchIn(from, to))).toBe(to);
  expect(await server.ok(fetchIn(to, '127.0.0.1:81'))).toBe(to);
  expect((await server.run(fetchIn(from, `${to}:81`))).status).not.toBe(0);
}

scenario('a mesh network', { from: 'initialized' }, (server) => {
  test('its ACL applies between two guests of the server', async () => {
    await server.ok('incus network create net0 --type=mesh ipv6.address=none');
    await launch(server, 'one');
    await launch(server, 'two');
    expect(await server.eventually(fetchIn('one', 'two:81'))).toBe('two');
    await server.ok(`incus network acl create web <<<'${ACL}'; incus network set net0 security.acls=web`);
    await expectOnlyPort80(server, 'one', 'two');
  });

  describe('with the neighbour as a second member', () => {
    let neighbour: TestDaemon | undefined;

    afterAll(() => neighbour?.dispose());

    test("the server encrypts with its kernel's WireGuard, and the ACL applies between the members", async () => {
      const within = [server.emulator.path('lan'), 'unshare', '--mount', 'sh', join(ROOT, 'tools/own-network.sh')];
      neighbour = await TestDaemon.start({ name: 'neighbour', within });
      neighbour.ok(await invite(server, 'neighbour', NEIGHBOUR_ADDRESS), { timeoutMs: 600_000 });
      // From here on the LAN carries no plain VXLAN.
      const rule = 'udp dport 4789 drop';
      const filter = await server.lan(`nft 'table inet lan {
        chain in { type filter hook input priority 0; iifname lan ${rule}; }
        chain out { type filter hook output priority 0; oifname lan ${rule}; }
      }'`);
      expect(filter).toMatchObject({ status: 0 });
      await launch(server, 'far', '--target neighbour');
      await expectOnlyPort80(server, 'far', 'one');
      expect(await server.ok('ip -brief link show type wireguard')).toMatch(/^mwg/);
      expect(await server.ok('wg show all transfer')).toMatch(/\t[1-9]\d*\t[1-9]\d*$/);
    });

    test('the tunnel and the ACL work again after a reboot', async () => {
      await server.reboot();
      await expectOnlyPort80(server, 'far', 'one');
      await expectOnlyPort80(server, 'one', 'two');
    });
  });
});
