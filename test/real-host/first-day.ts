/** What a user does after the README, "First server" and "Run a Compose file". Each step needs an initialized server. */
import { expect, test } from '@jest/globals';
import { NEIGHBOUR_NAME } from './emulator.js';
import { WEB_IMAGE } from './registry.js';
import type { Server } from './server.js';

/** The server's port for the systemd container `web`. It is a proxy device, so a firewall sees a service of the host. */
export const CONTAINER_PORT = 8080;
/** The port that `shop-web` of the stack `shop` publishes. */
export const STACK_PORT = 8081;

const COMPOSE_FILE = `services:
  web:
    image: ${WEB_IMAGE}
    ports: ["${STACK_PORT}:80"]
    depends_on: { db: { condition: service_healthy } }
    restart: unless-stopped
  db:
    image: ${WEB_IMAGE}
    command: [sh, -c, 'test -e /data/index.html || echo $$PASSWORD >/data/index.html; exec httpd -f -h /data']
    environment:
      PASSWORD: \${PASSWORD:?}
    volumes: ["data:/data"]
    healthcheck:
      test: test -e /data/index.html
      interval: 60s
      start_period: 120s
    restart: unless-stopped
volumes:
  data:
`;

/** A command for the server that prints the page which a guest gets from a host. */
export const fetchIn = (guest: string, host: string): string =>
  `incus exec ${guest} -- busybox timeout 20 busybox wget -qO- http://${host}/`;

export async function launchContainer(server: Server): Promise<void> {
  await server.ok(`incus launch debian web
    incus config device add web http proxy listen=tcp:0.0.0.0:${CONTAINER_PORT} connect=tcp:127.0.0.1:80`);
}

export async function applyStack(server: Server): Promise<void> {
  await server.write('shop/compose.yaml', COMPOSE_FILE);
  await server.ok('cd shop; PASSWORD=secret incus apply -f .');
}

/** Its systemd is up, the neighbour reaches it, and it reaches the neighbour by name, which takes DHCP, DNS and NAT. */
export async function expectContainerWorks(server: Server): Promise<void> {
  expect(await server.page(CONTAINER_PORT)).toBe('debian');
  expect(await server.guestState('web')).toBe('running');
  expect(await server.eventually(fetchIn('web', NEIGHBOUR_NAME))).toBe('neighbour');
}

/** The neighbour reaches the published port, and that service reaches the other one and the neighbour by name. */
export async function expectStackWorks(server: Server): Promise<void> {
  expect(await server.page(STACK_PORT)).toBe('web');
  expect(await server.eventually(fetchIn('shop-web', 'db'))).toBe('secret');
  expect(await server.eventually(fetchIn('shop-web', NEIGHBOUR_NAME))).toBe('neighbour');
}

export async function expectGuestsWork(server: Server): Promise<void> {
  await expectStackWorks(server);
  await expectContainerWorks(server);
}

/** Declares the tests of the first day. @param beforeReboot Declares the scenario's own tests, which find the guests running. */
export function firstDay(server: Server, beforeReboot?: () => void): void {
  test('a container with systemd boots, serves the LAN and reaches it', async () => {
    await launchContainer(server);
    await expectContainerWorks(server);
  });

  test('a Compose file runs, and the LAN reaches its published port', async () => {
    await applyStack(server);
    await expectStackWorks(server);
  });

  beforeReboot?.();

  test('the container and the stack work again after a reboot', async () => {
    await server.reboot();
    await expectGuestsWork(server);
  });
}
