import { once } from 'node:events';
import type { RequestListener } from 'node:http';
import { createServer, type Server } from 'node:https';
import type { AddressInfo } from 'node:net';
import { afterEach, beforeAll, describe, expect, test } from '@jest/globals';
import type { Fault } from '@incus/base/fault.js';
import { createCertificate, type ServerCertificate } from './certificate.js';
import { MemberClient } from './member-client.js';

let identity: ServerCertificate;
let server: Server | undefined;
let client: MemberClient | undefined;

beforeAll(() => {
  identity = createCertificate('member');
});

afterEach(() => {
  client?.close();
  server?.closeAllConnections();
  server?.close();
  server = undefined;
});

/** A member that hears every request and hangs up. */
const hangsUp = (): Promise<string> => serve((request) => request.socket.destroy());

async function serve(answer: RequestListener): Promise<string> {
  server = createServer({ cert: identity.certificate, key: identity.key }, answer);
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

describe('a member that does not answer', () => {
  test.each([
    ['DELETE', 'unknown-outcome'],
    ['POST', 'unknown-outcome'],
    ['GET', 'unavailable'],
  ])('after it heard %s: %s', async (method, kind) => {
    client = new MemberClient(await hangsUp(), identity.certificate, identity);
    await expect(client.json({ method, path: '/1.0' })).rejects.toMatchObject({ kind });
  });

  test('and never heard anything has not done it', async () => {
    const address = await hangsUp();
    server?.close();
    client = new MemberClient(address, identity.certificate, identity);
    await expect(client.json({ method: 'DELETE', path: '/1.0' })).rejects.toMatchObject({ kind: 'unavailable' });
  });
});

test.each([
  [true, 'answered'],
  [false, 'unknown-outcome'],
])('after a member has closed an idle connection, a request with isRepeatable %s is %s', async (isRepeatable, outcome) => {
  let count = 0;
  const address = await serve((request, response) => (++count === 2 ? request.socket.destroy() : response.end('{"metadata":"answered"}')));
  client = new MemberClient(address, identity.certificate, identity);
  const call = { method: 'POST', path: '/1.0', isRepeatable };
  await client.json(call);
  expect(await client.json(call).catch(({ kind }: Fault) => kind)).toBe(outcome);
});

test('a failure that is told after the status line is one', async () => {
  // As the answer to whoever waits for an operation.
  const address = await serve((_, response) =>
    response.end('{"type":"error","error":"No room","error_code":500,"x_code":"quota-exceeded"}'),
  );
  client = new MemberClient(address, identity.certificate, identity);
  await expect(client.json({ method: 'GET', path: '/1.0/operations/x/wait' })).rejects.toMatchObject({
    kind: 'internal',
    message: 'No room',
    detail: { remedy: { x_code: 'quota-exceeded' } },
  });
});
