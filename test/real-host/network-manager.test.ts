import { expect, test } from '@jest/globals';
import { doctorOf, expectAllPasses, FIREWALLS, rebootAfter } from './firewalls.js';
import { applyStack, launchContainer } from './first-day.js';
import { expectOnlyLanIsManaged, replaceNetworkd } from './network-manager.js';
import { initialize } from './saved-states.js';
import { scenario } from './scenario.js';

// The two usually come together, and NetworkManager then assigns interfaces to the zones of firewalld.
scenario('NetworkManager and firewalld before our packages', { from: 'booted' }, (server) => {
  test('doctor names firewalld, and NetworkManager does not take the new bridge', async () => {
    await server.ok(FIREWALLS.firewalld.on);
    await replaceNetworkd(server);
    await server.install();
    expect(await doctorOf(server)).toMatchObject({ status: 'warning', detail: expect.stringContaining('(firewalld)') });
    await initialize(server, '--minimal --manage-firewalls');
    await expectOnlyLanIsManaged(server);
  });

  test('the first guests serve the LAN and reach it', async () => {
    await applyStack(server);
    await launchContainer(server);
    await expectAllPasses(server);
  });

  test('a restart of NetworkManager leaves the guests connected', async () => {
    await server.ok('systemctl restart NetworkManager; nm-online --wait-for-startup --quiet --timeout 300');
    await expectOnlyLanIsManaged(server);
    await expectAllPasses(server);
  });

  test('all traffic passes after a reboot at which both start before us', async () => {
    await rebootAfter(server, 'NetworkManager', 'firewalld');
    await expectAllPasses(server);
    await expectOnlyLanIsManaged(server);
  });
});
