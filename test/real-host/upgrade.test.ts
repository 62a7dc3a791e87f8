import { expect, test } from '@jest/globals';
import { PREVIOUS } from '../fixtures/released-sources.mjs';
import { expectGuestsWork, firstDay } from './first-day.js';
import { releasedPackages } from '../installed/released.mjs';
import { initialize } from './saved-states.js';
import { scenario } from './scenario.js';

const { version } = PREVIOUS;

scenario(`a server that is upgraded from ${version}`, { from: 'booted' }, (server) => {
  test('the released packages are installed, and a unit of the user names incus.service', async () => {
    await server.install(await releasedPackages());
    await initialize(server);
    await server.ok(`systemd-run --unit own --remain-after-exit --property 'After=incus.service incus.socket' true`);
    expect(await server.ok('dpkg-query -W incus-ts')).toContain(`${version}+`);
  });

  firstDay(server, () => {
    test('the upgrade leaves the guests running', async () => {
      const guests = await server.ok('incus list -f csv -c np');
      await server.install();
      expect(await server.ok('dpkg-query -W incus-ts')).not.toContain(`${version}+`);
      expect(await server.ok('incus list -f csv -c np')).toBe(guests);
      await expectGuestsWork(server);
    });

    test('the names of stock Incus lead to the new daemon', async () => {
      expect(await server.ok('systemctl is-active incus.service incus.socket')).toBe('active\nactive');
      expect(await server.ok('systemctl show --property MainPID --value incus')).toBe(await server.ok('pgrep -x incusd'));
      expect(await server.ok('systemctl show --property After own')).toContain('incusd.service');
    });

    test('guests that the release started can be restarted', async () => {
      await server.ok('incus restart web shop-web');
      await expectGuestsWork(server);
    });
  });

  test('after the reboot lxcbr0 is still off', async () => {
    expect(await server.ok('ip -brief address show up')).not.toContain('10.0.3.1/24');
  });
});
