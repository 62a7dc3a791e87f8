import { writeFileSync } from 'node:fs';
import { expect, test } from '@jest/globals';
import type { CommandResult } from '../fixtures/daemon.js';
import { quote } from './command.js';
import { doctorOf, FIREWALLS, MANAGE } from './firewalls.js';
import { SERVER_ADDRESS } from './recipes.mjs';
import { WEB_IMAGE } from './registry.js';
import { scenario } from './scenario.js';

const HOST = 'shop.internal';
const FLOATING = '192.0.2.100';
const OWN_PORT = 8404;
const LISTEN = `incus config set ingress.address=0.0.0.0 ingress.floating_address=${FLOATING}`;
const PROXY_CHECK = `incus query '/1.0/x-routes?recursion=1' | jq -c '.[0].checks.proxy'`;
const LISTENERS = `ss -Hltnp 'sport = :443' | grep -oP 'pid=\\K[0-9]+' | sort -u`;
const OWN_PID = 'systemctl show --value --property MainPID haproxy';

const COMPOSE_FILE = `services:
  web:
    image: ${WEB_IMAGE}
    # The name is private, and the addresses of this LAN are not.
    x-incus: { routes: [{ route: "${HOST}:80", allow: any }] }
`;

const OWN_FRONTEND = `
frontend own
  bind :80
  http-request return status 200 content-type text/plain string own`;

scenario("routes beside ufw and the host's own HAProxy", { from: 'initialized' }, (server) => {
  const caFile = server.emulator.path('route-ca.crt');
  let ownPid: string;

  /** The neighbour asks by HTTP, and follows the redirect. */
  function visit(address: string, retries = 0): Promise<CommandResult> {
    const names = `--resolve ${HOST}:80:${address} --resolve ${HOST}:443:${address} --noproxy '*'`;
    const patience = `--connect-timeout 20 --max-time 60 --retry ${retries} --retry-delay 3 --retry-all-errors`;
    return server.lan(`curl -fsSL ${names} ${patience} --cacert ${quote(caFile)} --write-out '%{url_effective}' http://${HOST}/`);
  }

  async function expectRouteAnswers(retries = 0): Promise<void> {
    for (const address of [SERVER_ADDRESS, FLOATING])
      expect(await visit(address, retries)).toMatchObject({ status: 0, stdout: `web\nhttps://${HOST}/` });
  }

  test('port 80 is refused while haproxy.service has it', async () => {
    await server.ok(`echo ${quote(OWN_FRONTEND)} >>/etc/haproxy/haproxy.cfg; systemctl restart haproxy`);
    expect(await server.page(80)).toBe('own');
    const refusal = await server.run(LISTEN);
    await server.ok(`sed -i 's/bind :80$/bind :${OWN_PORT}/' /etc/haproxy/haproxy.cfg; systemctl restart haproxy`);
    ownPid = await server.ok(OWN_PID);
    expect(refusal).toMatchObject({ status: 1, stderr: expect.stringMatching(/\b80\b/) });
  });

  test("a stack's route answers at the server's address and the floating one, from a process without root", async () => {
    await server.write('shop/compose.yaml', COMPOSE_FILE);
    await server.ok(`${LISTEN}; incus apply -f shop`);
    writeFileSync(caFile, `${await server.ok('incus route ca')}\n`);
    await expectRouteAnswers(40);
    // The master keeps root, and handles no traffic.
    expect(await server.ok(`ps -o uid= -p "$(${LISTENERS} | paste -sd,)"`)).toMatch(/[1-9]/);
    expect((await server.request(OWN_PORT, FLOATING)).status).not.toBe(0);
  });

  test("ufw closes the proxy's ports, and the route and doctor say so", async () => {
    await server.ok(`ufw allow ${OWN_PORT}/tcp; ${FIREWALLS.ufw.on}`);
    expect((await doctorOf(server)).advice).toContain('ufw allow 443/tcp');
    expect(await server.eventually(`${PROXY_CHECK} | grep -F '(ufw)'`)).toContain('443/tcp');
    expect((await visit(FLOATING)).status).not.toBe(0);
  });

  test('with the setting, the neighbour and the service itself reach the proxy', async () => {
    await server.ok(MANAGE);
    await expectRouteAnswers(20);
    await server.eventually(`${PROXY_CHECK} | grep -F '"status":"ok"'`);
    const request = `busybox timeout 20 busybox wget -S -O- --header 'Host: ${HOST}' http://${FLOATING}/`;
    await server.eventually(`incus exec shop-web -- ${request} 2>&1 | grep -i 'location: https://${HOST}/'`);
  });

  test('the route answers throughout a restart of the daemon', async () => {
    const restart = { hasEnded: false };
    const restarted = server.run('systemctl restart incusd').finally(() => (restart.hasEnded = true));
    do await expectRouteAnswers();
    while (!restart.hasEnded);
    expect(await restarted).toMatchObject({ status: 0 });
    await expectRouteAnswers();
  });

  test('it answers while the daemon is stopped, also after ufw has loaded its rules again', async () => {
    await server.ok(`systemctl stop incusd.socket incusd; ${FIREWALLS.ufw.restart}`);
    try {
      await expectRouteAnswers();
    } finally {
      await server.ok('systemctl start incusd');
    }
    await expectRouteAnswers();
    expect(await server.ok('journalctl -q -o cat -u incusd')).not.toMatch(/left-over|remains running/);
  });

  test('turning it off frees the ports and the address, and haproxy.service has run on', async () => {
    await server.ok('incus config set ingress.address= ingress.floating_address=');
    await server.eventually(`test -z "$(${LISTENERS})$(ip -o address show to ${FLOATING})$(iptables -S | grep -e '--dport 443')"`);
    expect(await server.ok(OWN_PID)).toBe(ownPid);
    expect(await server.page(OWN_PORT)).toBe('own');
  });
});
