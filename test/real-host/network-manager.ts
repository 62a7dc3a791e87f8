import { expect } from '@jest/globals';
import { NEIGHBOUR_ADDRESS, SERVER_ADDRESS } from './recipes.mjs';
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

export async function replaceNetworkd(server: Server): Promise<void> {
  const file = '/etc/NetworkManager/system-connections/lan.nmconnection';
  await server.write(file, CONNECTION);
  await server.ok(`chmod 600 ${file}
    systemctl disable --no-reload --now systemd-networkd.socket systemd-networkd
    systemctl enable --now NetworkManager
    nm-online --wait-for-startup --quiet --timeout 300
    nmcli connection up lan`);
}

export async function expectOnlyLanIsManaged(server: Server): Promise<void> {
  const devices = (await server.ok('nmcli --terse --fields DEVICE,STATE device')).split('\n');
  expect(devices.filter((line) => !/:unmanaged$|\(externally\)$/.test(line))).toEqual(['lan0:connected']);
}
