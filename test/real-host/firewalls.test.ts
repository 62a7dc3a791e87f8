import { afterAll, describe, expect, test } from '@jest/globals';
import { DOCTOR, doctorOf, expectAllPasses, FIREWALLS, MANAGE, OUR_RULES, rebootAfter, UNMANAGE } from './firewalls.js';
import { applyStack, launchContainer } from './first-day.js';
import { initialize } from './saved-states.js';
import { scenario } from './scenario.js';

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
  });

  test('all traffic passes after a reboot at which both start before us', async () => {
    await rebootAfter(server, 'docker', 'ufw');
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

    test('with the setting all traffic passes, also after it has loaded its rules again', async () => {
      await server.ok(MANAGE);
      await expectAllPasses(server);
      await server.ok(firewall.restart);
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
