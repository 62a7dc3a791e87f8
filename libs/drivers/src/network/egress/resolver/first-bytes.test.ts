import { once } from 'node:events';
import { Duplex } from 'node:stream';
import { connect } from 'node:tls';
import { expect, test } from '@jest/globals';
import { Seeded } from '../../../../../../test/simulation/seeded.js';
import { shorts } from './dns-wire.js';
import { readArrival, readHost, readOpening } from './first-bytes.js';

async function helloFor(servername: string): Promise<Buffer> {
  const socket = new Duplex({ read: () => undefined, write: (bytes: Buffer) => setImmediate(() => socket.emit('sent', bytes)) });
  const client = connect({ socket, servername });
  const [hello] = (await once(socket, 'sent')) as [Buffer];
  client.destroy();
  return hello;
}

test('a ClientHello has its name however it is split into records, and only when it is complete', async () => {
  const random = new Seeded(143);
  const message = (await helloFor('Git.Example.test')).subarray(5);
  for (let round = 0; round < 500; round++) {
    const records: Buffer[] = [];
    for (let at = 0; at < message.length;) {
      const part = message.subarray(at, at + 1 + random.below(100));
      records.push(Buffer.from([22, 3, 1]), shorts(part.length), part);
      at += part.length;
    }
    const bytes = Buffer.concat(records);
    expect(readOpening(bytes)).toEqual({ kind: 'named', name: 'git.example.test' });
    expect(readOpening(bytes.subarray(0, random.below(bytes.length)))).toBeUndefined();
  }
});

test('a damaged ClientHello never throws, and never passes as a different protocol', async () => {
  const random = new Seeded(144);
  const hello = await helloFor('a.test');
  for (let round = 0; round < 5_000; round++) {
    const bytes = Buffer.from(hello);
    for (let left = 1 + random.below(4); left > 0; left--) bytes[1 + random.below(bytes.length - 1)] = random.below(256);
    expect(readOpening(bytes)?.kind).not.toBe('other-protocol');
  }
});

test('a ClientHello in hundreds of records has no name, also before it is complete', async () => {
  const records = [...(await helloFor('a.test')).subarray(5, 205)].map((byte) => Buffer.from([22, 3, 1, 0, 1, byte]));
  expect(readOpening(Buffer.concat(records))).toEqual({ kind: 'unnamed' });
});

test.each([
  [100, 'named'],
  [1_000, 'unnamed'],
])('a ClientHello with %d further extensions is %s', (count, kind) => {
  const serverName = Buffer.concat([shorts(0, 6, 4), Buffer.from([0, 0, 1]), Buffer.from('a')]);
  const extensions = Buffer.concat([serverName, ...Array.from({ length: count }, (_, at) => shorts(100 + at, 0))]);
  const body = Buffer.concat([Buffer.alloc(2 + 32 + 4), shorts(extensions.length), extensions]);
  expect(readOpening(Buffer.concat([Buffer.from([22, 3, 1]), shorts(body.length + 4, 0x0100, body.length), body]))?.kind).toBe(kind);
});

test('a ClientHello without a server name has none', async () => {
  expect(readOpening(await helloFor(''))).toEqual({ kind: 'unnamed' });
});

test.each([
  ['SSH-2.0-OpenSSH_9.2 Debian\r\n', 'other-protocol'],
  ['SSH-2.0-Go\r\n', 'other-protocol'],
  ['SSH-x / HTTP/1.1\r\n', 'unnamed'],
  ['PING\r\n', 'other-protocol'],
  ['EHLO guest\r\n', 'other-protocol'],
  ['\0\0\0\x08', 'other-protocol'],
  ['GET', undefined],
  ['GET /', undefined],
  ['GET / HTTP/1.1\r\n', 'unnamed'],
  ['PRI * HTTP/2.0\r\n', 'unnamed'],
  ['\r\nGET', 'unnamed'],
  ['PROXY UNKNOWN\r\n', 'unnamed'],
  ['\x15\x03\x01', 'unnamed'],
  ['\x80\x2e\x01', 'unnamed'],
])('%j on port 443 is %s', (text, kind) => {
  expect(readOpening(Buffer.from(text, 'latin1'))?.kind).toBe(kind);
});

test('only the header of a request names its host', () => {
  const read = (text: string): unknown => readHost(Buffer.from(text));
  expect(read('GET / HTTP/1.1\r\nx-host: b.test\r\nhost: A.test:80\r\n\r\n')).toEqual({ kind: 'named', name: 'a.test' });
  expect(read('POST / HTTP/1.0\r\n\r\n\r\nhost: a.test\r\n\r\n')).toEqual({ kind: 'unnamed' });
  expect(read('GET / HTTP/1.1\r\nhost: a.test')).toBeUndefined();
});

test("HAProxy's first line is read without the bytes behind it", () => {
  const line = 'PROXY TCP4 10.0.0.2 192.0.2.1 40000 22\r\n';
  expect(readArrival(Buffer.from(line + line))).toEqual({ source: '10.0.0.2', address: '192.0.2.1', port: 22, length: line.length });
  expect(readArrival(Buffer.from(line.trim()))).toBeUndefined();
});
