import { expect, test } from '@jest/globals';
import { expectGuestsWork, firstDay } from './first-day.js';
import { NEIGHBOUR_ADDRESS, SERVER_ADDRESS } from './recipes.mjs';
import { initialize } from './saved-states.js';
import { scenario } from './scenario.js';
import type { Server } from './server.js';

const CONNECTION = `[connection]
id=lan
type=ethernet
interface-name=lan0

[ipv4]
method=manual
address1=${SERVER_ADDRESS}/24,${NEIGHBOUR_ADDRESS}
dns=${NEIGHBOUR_ADDRESS}
`;

async function replaceNetworkd(server: Server): Promise<void> {
  const file = '/etc/NetworkManager/system-connections/lan.nmconnection';
  await server.write(file, CONNECTION);
  await server.ok(`chmod 600 ${file}
    systemctl disable --no-reload --now systemd-networkd.socket systemd-networkd
    systemctl enable --now NetworkManager
    nm-online --wait-for-startup --quiet --timeout 300
    nmcli connection up lan`);
}

async function expectOnlyLanIsManaged(server: Server): Promise<void> {
  const devices = (await server.ok('nmcli --terse --fields DEVICE,STATE device')).split('\n');
  expect(devices.filter((line) => !/:unmanaged$|\(externally\)$/.test(line))).toEqual(['lan0:connected']);
}

scenario('NetworkManager before our packages', { from: 'booted' }, (server) => {
  test('it does not take the new bridge', async () => {
    await replaceNetworkd(server);
    await server.install();
    await initialize(server);
    await expectOnlyLanIsManaged(server);
  });

  firstDay(server, () => {
    test('its restart leaves the guests connected', async () => {
      await server.ok('systemctl restart NetworkManager; nm-online --wait-for-startup --quiet --timeout 300');
      await expectOnlyLanIsManaged(server);
      await expectGuestsWork(server);
    });
  });
});

scenario('NetworkManager after our packages', { from: 'initialized' }, (server) => {
  firstDay(server, () => {
    test('its first start leaves the guests connected', async () => {
      await replaceNetworkd(server);
      await expectOnlyLanIsManaged(server);
      await expectGuestsWork(server);
    });
  });

  test('it takes none of our interfaces at boot', () => expectOnlyLanIsManaged(server));
});
