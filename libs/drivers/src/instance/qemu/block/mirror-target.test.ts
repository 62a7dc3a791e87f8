import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { readExactly } from '../../../host/files/stream-bytes.js';
import { socketPair } from '../../../host/sockets/unix-connection.js';
import { receiveDisks } from '../migration/disk-mirror.js';
import { MirrorTarget } from './mirror-target.js';

const folder = mkdtempSync(join(tmpdir(), 'incus-ts-mirror-'));
const path = join(folder, 'disk');
const { signal } = new AbortController();
const BYTES = 256 * 1024;
const [READ, WRITE, ZERO] = [0, 1, 6];
afterAll(() => rmSync(folder, { recursive: true }));

async function connected(): Promise<{ readonly target: MirrorTarget; readonly client: Socket }> {
  writeFileSync(path, Buffer.alloc(BYTES, 'old'));
  const target = await MirrorTarget.open(path, { isBlank: false, signal });
  const { own: client, other } = await socketPair(folder);
  target.serve(other);
  client.write(Buffer.from('\0\0\0\x01IHAVEOPT\0\0\0\x07\0\0\0\0', 'latin1'));
  await readExactly(client, 18 + 32 + 20);
  return { target, client };
}

function request(command: number, at: number, length: number, data = ''): Buffer {
  const head = Buffer.alloc(28);
  head.writeUInt32BE(0x25609513);
  head.writeUInt16BE(command, 6);
  head.writeBigUInt64BE(BigInt(at), 16);
  head.writeUInt32BE(length, 24);
  return Buffer.concat([head, Buffer.from(data)]);
}

async function errorOf(client: Socket, sent: Buffer): Promise<number | undefined> {
  client.write(sent);
  return (await readExactly(client, 16))?.readUInt32BE(4);
}

test('zeros replace exactly their range, and reads and writes beyond the end are refused', async () => {
  const { target, client } = await connected();
  expect(await errorOf(client, request(ZERO, 1000, 200_000))).toBe(0);
  expect(await errorOf(client, request(WRITE, 70_000, 6, 'abcdef'))).toBe(0);
  expect(await errorOf(client, request(WRITE, 70_002, 2, '\0\0'))).toBe(0);
  expect(await errorOf(client, request(WRITE, BYTES - 1, 2, 'xx'))).toBe(22);
  expect(await errorOf(client, request(READ, 0, 512))).toBe(22);
  await target.close();
  client.destroy();
  const expected = Buffer.alloc(BYTES, 'old').fill(0, 1000, 201_000);
  expected.write('ab\0\0ef', 70_000);
  expect(readFileSync(path).equals(expected)).toBe(true);
});

test('a write of more than 32 MiB ends the connection and fails the copy', async () => {
  const { target, client } = await connected();
  client.resume().write(request(WRITE, 0, 2 ** 31));
  await once(client, 'close');
  await expect(target.close()).rejects.toThrow('invalid NBD request');
});

test('a source cannot write a disk other than the root disk', async () => {
  const data = { device: 'data', source: { path }, kind: 'disk', readonly: false, bus: 'nvme', cache: 'none', bootPriority: 0 } as const;
  const order = { devices: ['data'], signal, accept: () => Promise.reject(new Error('unexpected')) };
  await expect(receiveDisks({ disks: [{ ...data, limits: {} }] }, order, () => Promise.resolve())).rejects.toThrow('not the root disk');
});
