import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { type EgressGuest, GATEWAY_PORTS } from '@incus/drivers/network/config/egress-spec.js';
import { GatewayProxy } from '@incus/drivers/network/egress/gateway-proxy.js';
import { gatewayState } from '@incus/drivers/network/egress/gateway-state.js';
import { until } from '../fixtures/until.js';

/** The gateway's HAProxy alone, with loopback addresses as its guests. */

const STAND_IN = '198.18.0.1';
const directory = mkdtempSync(join(tmpdir(), 'incus-ts-egress-'));
const proxy = new GatewayProxy(directory, () => Promise.resolve());
const sockets: Socket[] = [];

const guestOf = (number: number, projectId: number): EgressGuest => ({
  id: String(number).padStart(8, '0'),
  projectId,
  address: `127.0.1.${number}`,
  allow: [],
  reachable: {},
  ...{ instanceKey: '', device: '', hostName: '', hwaddr: '', bridge: '', bridgeHwaddr: '', subnet: '' },
});

async function open({ address = '' }: EgressGuest): Promise<Socket> {
  const socket = connect({ host: STAND_IN, port: GATEWAY_PORTS.http, localAddress: address });
  sockets.push(socket);
  await new Promise((resolve) => socket.resume().on('connect', resolve).on('error', resolve));
  return socket;
}

beforeAll(() => void execFileSync('ip', ['address', 'add', STAND_IN, 'dev', 'lo']));
afterAll(async () => {
  for (const socket of sockets) socket.destroy();
  await proxy.stop();
  execFileSync('ip', ['address', 'del', `${STAND_IN}/32`, 'dev', 'lo']);
  rmSync(directory, { recursive: true });
});

test('one project gets half of the connections, and a different one is still answered', async () => {
  const [greedy, other] = [Array.from({ length: 20 }, (_, at) => guestOf(at + 1, 1)), guestOf(99, 2)];
  const settings = {
    nameservers: ['127.0.0.1'],
    ownSubnets: [],
    internal: [],
    ceilings: new Map(),
    lans: [],
    closedProjects: new Map(),
    instances: new Map(),
  };
  await proxy.apply(gatewayState([...greedy, other], settings));
  for (const guest of greedy) await Promise.all(Array.from({ length: 250 }, () => open(guest)));
  const held = (): number => sockets.filter(({ destroyed }) => !destroyed).length;
  await until(() => held() <= 4_096, 2_000, 'the refusals');
  const socket = await open(other);
  // HAProxy refuses a request without a host by itself.
  socket.write('GET / HTTP/1.0\r\n\r\n');
  expect(String(await once(socket, 'data'))).toContain('403');
  expect(held()).toBeGreaterThan(4_000);
}, 60_000);
