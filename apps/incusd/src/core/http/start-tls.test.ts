import { once } from 'node:events';
import { connect as connectSocket } from 'node:net';
import { text } from 'node:stream/consumers';
import { connect as connectTls } from 'node:tls';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';

let slice: DaemonSlice;
beforeAll(async () => void (slice = await DaemonSlice.start()));
afterAll(() => slice.dispose());

const REQUEST = 'GET /1.0 HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n';

test('the unix socket speaks TLS to who asks for it, and judges the certificate', async () => {
  const socket = connectSocket(join(slice.dir, 'unix.socket'));
  // In two parts: nothing says that they arrive together.
  socket.write('START');
  await new Promise((resolve) => setImmediate(resolve));
  socket.write('TLS\n');
  const secure = connectTls({ socket, rejectUnauthorized: false });
  await once(secure, 'secureConnect');
  secure.write(REQUEST);
  const answer = await text(secure);
  expect(answer).toContain('200 OK');
  expect(answer).toContain('"auth":"untrusted"');
});

test('who speaks HTTP at once is understood, also letter by letter', async () => {
  const socket = connectSocket(join(slice.dir, 'unix.socket'));
  for (const letter of REQUEST) socket.write(letter);
  expect(await text(socket)).toContain('"auth":"trusted"');
});

test('who says nothing is no bother', async () => {
  const socket = connectSocket(join(slice.dir, 'unix.socket'));
  await once(socket, 'connect');
  socket.end();
  await once(socket, 'close');
});
