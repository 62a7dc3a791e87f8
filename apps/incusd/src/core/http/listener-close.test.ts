import { once } from 'node:events';
import { connect } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { expect, test } from '@jest/globals';
import { freePort } from '../../../../../test/fixtures/free-port.js';
import { until } from '../../../../../test/fixtures/until.js';
import { createCertificate } from '../member/certificate.js';
import { listenTls } from './listeners.js';

test('closing a TLS listener also ends a connection that has not finished its handshake', async () => {
  const address = { host: '127.0.0.1', port: await freePort() };
  let isAccepted = false;
  const handlers = { request: () => undefined, upgrade: () => undefined, accepted: () => void (isAccepted = true) };
  const listener = await listenTls(address, createCertificate('test'), handlers);
  const socket = connect(address);
  await until(() => isAccepted, 20_000, 'the connection');
  const closed = listener.close();
  const client = connectTls({ socket, rejectUnauthorized: false });
  await expect(once(client, 'secureConnect').finally(() => client.destroy())).rejects.toThrow();
  await closed;
});
