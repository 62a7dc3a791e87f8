import { afterAll, describe, expect, test } from '@jest/globals';
import type { HostCheck } from '@incus/api/host/doctor.js';
import { applyStack, CONTAINER_PORT, expectGuestsWork, launchContainer, STACK_PORT } from './first-day.js';
import { initialize } from './saved-states.js';
import { scenario } from './scenario.js';
import type { Server } from './server.js';

interface Firewall {
  readonly on: string;
  readonly off: string;
  /** Afterwards it has only the rules of its files, as after a reboot. */
  readonly restart: string;
  /** A port that it closes. firewalld lets all DNAT through. */
  readonly closes: number;
}

const DOCKER_OFF = 'systemctl disable --no-reload --now docker.socket docker; nft delete table ip filter';
/** Docker drops forwarded packets only if it finds forwarding off, as it does at boot. */
const DOCKER_ON = 'sysctl -q net.ipv4.ip_forward=0; systemctl enable --no-reload --now docker';

const FIREWALLS: Readonly<Record<'Docker' | 'ufw' | 'firewalld', Firewall>> = {
  Docker: { on: DOCKER_ON, off: DOCKER_OFF, restart: `${DOCKER_OFF}; ${DOCKER_ON}`, closes: STACK_PORT },
  ufw: { on: 'ufw allow 22/tcp; ufw --force enable', off: 'ufw disable', restart: 'ufw reload', closes: STACK_PORT },
  firewalld: {
    on: 'systemctl enable --no-reload --now firewalld',
    off: 'systemctl disable --no-reload --now firewalld',
    restart: 'systemctl restart firewalld',
    closes: CONTAINER_PORT,
  },
};

const MANAGE = 'incus config set network.manage_firewalls=true';
const UNMANAGE = 'incus config unset network.manage_firewalls';
const DOCTOR = `incus query '/1.0/x-doctor?check=forwarding'`;
const OUR_RULES = `{ iptables -S; ip6tables -S; cat /etc/ufw/after*.rules; find /etc/firewalld -name '*.xml'; } | sed -n '/incus-/p'`;

async function doctorOf(server: Server): Promise<HostCheck> {
  return (JSON.parse(await server.ok(DOCTOR)) as [HostCheck])[0];
}

async function expectAllPasses(server: Server): Promise<void> {
  await expectGuestsWork(server);
  await server.eventually(`${DOCTOR} | grep '"status": "ok"'`);
}

// One server takes the firewalls in turn, because its installation and its first guests cost more than the tests.
scenario('beside other firewalls', { from: 'booted' }, (server) => {
  test('Docker and ufw run before our packages, and "admin init" lets the first guests through', async () => {
    await server.ok(`${FIREWALLS.Docker.on}; ${FIREWALLS.ufw.on}`);
    await server.install();
    expect(await doctorOf(server)).toMatchObject({ status: 'warning', detail: expect.stringContaining('(ufw)') });
    await initialize(server, '--minimal --manage-firewalls');
    await applyStack(server);
    await launchContainer(server);
    await expectAllPasses(server);
    await server.ok(`${UNMANAGE}; ${FIREWALLS.ufw.off}; ${FIREWALLS.Docker.off}`);
  });

  describe.each(Object.entries(FIREWALLS))('%s', (name, firewall) => {
    afterAll(() => server.ok(firewall.off));

    test('turned on after us, it closes a port, and doctor and health say so', async () => {
      await server.ok(firewall.on);
      await server.eventually(`incus query /1.0/x-health | grep -F '(${name})'`);
      expect(await doctorOf(server)).toMatchObject({ status: 'error', detail: expect.stringContaining(`port ${firewall.closes}/tcp`) });
      expect((await server.request(firewall.closes)).status).not.toBe(0);
      expect(await server.ok(OUR_RULES)).toBe('');
    });

    test('with the setting all traffic passes, also after a reboot at which it starts before us', async () => {
      await server.ok(MANAGE);
      await expectAllPasses(server);
      await server.write('/etc/systemd/system/incusd.service.d/last.conf', `[Unit]\nAfter=${name.toLowerCase()}.service\n`);
      await server.reboot();
      await expectAllPasses(server);
    });

    test('without the setting, the advice of doctor is complete and lasts', async () => {
      await server.ok(UNMANAGE);
      await server.eventually(`${DOCTOR} | grep 'outgoing traffic' | grep 'port ${firewall.closes}/tcp'`);
      const advice = (await doctorOf(server)).advice.replace(/^Run: /, '');
      // An emulated firewalld can take longer to reload than firewall-cmd waits. The restart does the same.
      await server.ok(advice.replace('; firewall-cmd --reload', ''));
      await server.ok(firewall.restart);
      await expectAllPasses(server);
    });
  });

  test('removing the package removes the kept rules', async () => {
    await server.ok(`${FIREWALLS.ufw.on}; ${MANAGE}`);
    await server.eventually('grep incus- /etc/ufw/after6.rules');
    expect(await server.ok('dpkg --remove incus-ts 2>&1')).not.toContain('Could not');
    expect(await server.ok(OUR_RULES)).toBe('');
  });
});
