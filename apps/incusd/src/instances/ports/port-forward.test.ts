import { once } from 'node:events';
import type { Duplex } from 'node:stream';
import { text } from 'node:stream/consumers';
import { connect, type TLSSocket } from 'node:tls';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { parseHostPort } from '@incus/base/host-port.js';
import type { FakeDriver } from '@incus/drivers/instance/fake/fake.driver.js';
import { DaemonSlice, type TlsClient } from '../../../../../test/fixtures/daemon-slice.js';
import { type InstanceDrivers, InstanceDriversOf } from '../drivers/instance-drivers.port.js';

const SWITCHED = 'HTTP/1.1 101 Switching Protocols\r\nUpgrade: tcp\r\nConnection: Upgrade\r\n\r\n';

let slice: DaemonSlice;
let address: string;
let client: TlsClient;

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  address = await slice.listen();
  client = await slice.client('user');
  const certificate = client.certificate.certificate.replace(/-----[^-]+-----|\s/g, '');
  await slice.ok('POST', '/1.0/certificates', { name: 'user', type: 'client', certificate });
  for (const name of ['web', 'stopped'])
    await slice.outcome(await slice.ask('POST', '/1.0/instances', { name, source: { type: 'none' }, start: name === 'web' }));
});
afterAll(() => slice.dispose());

/** Sends the headers of a request whose body has this length. */
async function begin(length: number, instance = 'web'): Promise<TLSSocket> {
  const { certificate: cert, key } = client.certificate;
  const socket = connect({ ...parseHostPort(address), cert, key, rejectUnauthorized: false });
  socket.allowHalfOpen = true;
  await once(socket, 'secureConnect');
  const headers = `Host: incus\r\nConnection: Upgrade\r\nUpgrade: tcp\r\nContent-Length: ${length}`;
  await new Promise((resolve) => socket.write(`POST /1.0/instances/${instance}/port-forward HTTP/1.1\r\n${headers}\r\n\r\n`, resolve));
  return socket;
}

test('bytes that follow the body reach the port, and the answer comes after the client has finished sending', async () => {
  const socket = await begin('{"port":7}'.length);
  await new Promise((resolve) => socket.write('{"por', resolve));
  const sent = 'x'.repeat(1_000_000);
  expect(await text(socket.end(`t":7}${sent}`))).toBe(SWITCHED + sent);
});

test('a client that sends nothing gets the greeting of the server', async () => {
  const driver = slice.get<InstanceDrivers>(InstanceDriversOf.token as never).get('container') as FakeDriver;
  driver.ports.set('web:25', (connection) => void connection.end('220 ready'));
  const socket = await begin('{"port":25}'.length);
  socket.write('{"port":25}');
  expect(await text(socket)).toBe(`${SWITCHED}220 ready`);
});

// Which buffer has the last bytes when the connection closes depends on their number.
test.each([100_000, 130_000, 160_000, 190_000])(
  'a server that has finished sending, and reads late, gets all of %d bytes',
  async (size) => {
    const driver = slice.get<InstanceDrivers>(InstanceDriversOf.token as never).get('container') as FakeDriver;
    const { promise: server, resolve } = Promise.withResolvers<Duplex>();
    driver.ports.set('web:9', (connection) => resolve(connection.end()));
    const socket = await begin('{"port":9}'.length);
    socket.write('{"port":9}');
    await once(socket.resume(), 'end');
    await once(socket.end('x'.repeat(size)), 'close');
    // By this answer, the daemon has seen the end of the connection.
    await slice.askTls(client, 'GET', '/1.0');
    expect((await text(await server)).length).toBe(size);
  },
);

test.each([
  ['web', '{"port":8}', 500, 'Failed to connect to 127.0.0.1:8 in the instance: Connection refused'],
  ['web', '{"port":65536}', 400, 'Invalid port 65536'],
  ['web', '{}', 400, 'Invalid port 0'],
  ['web', '{"address":"localhost","port":7}', 400, 'Invalid address'],
  ['web', '{"port', 400, 'Invalid JSON'],
  ['web', ' '.repeat(5000), 413, 'The request body is larger than 4096 bytes'],
  ['stopped', '{"port":7}', 400, 'Instance is not running'],
  ['missing', '{"port":7}', 404, 'not found'],
])('a request for %s that cannot be served is refused with the reason (%#)', async (instance, body, status, message) => {
  const socket = await begin(body.length, instance);
  socket.write(body);
  expect(await text(socket)).toMatch(new RegExp(`^HTTP/1.1 ${status} [^]*${message}`));
});

test('a request without the upgrade header is refused', async () => {
  const answer = await slice.ask('POST', '/1.0/instances/web/port-forward', { port: 7 });
  expect(answer).toMatchObject({ status: 400, error: 'Missing or invalid upgrade header' });
});
