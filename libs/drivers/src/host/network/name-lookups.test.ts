import dns, { type LookupAddress } from 'node:dns';
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { expect, test } from '@jest/globals';
import { NameLookups } from './name-lookups.js';

const LOOPBACK = [{ address: '127.0.0.1', family: 4 }];

test('a silent name takes one thread however often it is asked for, and other names still resolve', async () => {
  const answers: ((found: LookupAddress[]) => void)[] = [];
  const lookups = new NameLookups(() => new Promise((resolve) => answers.push(resolve)));
  const silent = Array.from({ length: 20 }, () => lookups.addressesOf('silent.invalid'));
  expect(await lookups.addressesOf('localhost', { family: 4 })).toEqual(LOOPBACK);
  expect(answers).toHaveLength(1);
  answers[0]?.(LOOPBACK);
  expect(await Promise.all(silent)).toEqual(silent.map(() => LOOPBACK));
});

test('sockets resolve their names through it', async () => {
  const { lookup } = dns;
  const server = createServer((socket) => socket.end());
  new NameLookups(async (host) => (host === 'known.invalid' ? LOOPBACK : [])).install();
  try {
    await once(server.listen(0, 'known.invalid'), 'listening');
    const { port } = server.address() as AddressInfo;
    await once(connect(port, 'known.invalid').resume(), 'end');
    await expect(once(connect(port, 'unknown.invalid'), 'connect')).rejects.toMatchObject({ code: 'ENOTFOUND' });
  } finally {
    Object.assign(dns, { lookup });
    server.close();
  }
});
