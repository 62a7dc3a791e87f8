import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { mkdtempSync, mkdirSync, openSync, closeSync, readFileSync, rmSync, statSync, truncateSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough, Transform } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { copyDisk } from '../../disk/disk-content.js';
import { fileDisk } from '../../disk/disk-file.js';
import { receiveDisk, sendDisk } from './disk-transfer.js';
import type { TransferType } from './volume-transfer.js';

const MiB = 2 ** 20;
const PLAIN: TransferType = { method: 'disk', features: [] };
const HOLES: TransferType = { method: 'disk', features: ['holes'] };

let base: string;
const folder = (name: string): string => join(base, name);
const disk = (name: string): string => join(base, name, 'root.img');

beforeAll(() => {
  base = mkdtempSync(join(tmpdir(), 'incus-ts-disk-'));
  for (const name of ['source', 'target']) mkdirSync(folder(name));
  const file = openSync(disk('source'), 'w');
  for (const [at, text] of [
    [0, 'first'],
    [40 * MiB - 3, 'in the middle'],
    [100 * MiB, 'last'],
  ] as const)
    writeSync(file, text, at);
  closeSync(file);
  truncateSync(disk('source'), 200 * MiB + 7);
});

afterAll(() => rmSync(base, { recursive: true }));

const options = (type: TransferType) => ({ type, signal: new AbortController().signal, onProgress: () => undefined });

/** @returns How many bytes were sent. */
async function transfer(type: TransferType, isContentLater = false): Promise<number> {
  let bytes = 0;
  const line = new Transform({
    transform: (chunk: Buffer, _encoding, done) => {
      bytes += chunk.length;
      done(null, chunk);
    },
  });
  const channel = { input: () => line, output: () => line };
  const sent = sendDisk(folder('source'), channel, { ...options(type), isContentLater });
  await Promise.all([sent, receiveDisk(fileDisk(folder('target')), channel, options(type))]);
  return bytes;
}

test('a disk arrives unchanged, and its holes are neither sent nor allocated', async () => {
  const content = readFileSync(disk('source'));
  expect(await transfer(PLAIN)).toBe(content.length);
  expect(readFileSync(disk('target')).equals(content)).toBe(true);
  expect(await transfer(HOLES)).toBeLessThan(5 * MiB);
  expect(readFileSync(disk('target')).equals(content)).toBe(true);
  expect(statSync(disk('target')).blocks * 512).toBeLessThan(5 * MiB);
});

test('a copy of a disk is as large as the disk, also when it was there before', async () => {
  for (let times = 0; times < 2; times++) await copyDisk(disk('source'), fileDisk(folder('target')));
  expect(readFileSync(disk('target')).equals(readFileSync(disk('source')))).toBe(true);
  expect(statSync(disk('target')).blocks * 512).toBeLessThan(5 * MiB);
});

test('only the size is sent for a disk whose content follows later', async () => {
  expect(await transfer(HOLES, true)).toBe(16);
  expect([statSync(disk('target')).size, statSync(disk('target')).blocks]).toEqual([200 * MiB + 7, 0]);
  await expect(
    sendDisk(
      folder('source'),
      { input: () => new PassThrough(), output: () => new PassThrough() },
      { ...options(PLAIN), isContentLater: true },
    ),
  ).rejects.toThrow('The target does not know');
});

test('a truncated or oversized disk, or trailing data, is refused', async () => {
  const line = new PassThrough();
  void sendDisk(folder('source'), { input: () => line, output: () => line }, options(HOLES));
  const whole = await buffer(line);
  const receive = (bytes: Buffer, bytesMax?: number): Promise<void> => {
    const input = new PassThrough();
    input.end(bytes);
    return receiveDisk(fileDisk(folder('target')), { input: () => input, output: () => input }, { ...options(HOLES), bytesMax });
  };
  await receive(whole);
  await expect(receive(whole.subarray(0, -1))).rejects.toThrow('The disk arrived incomplete');
  await expect(receive(whole.subarray(0, -16))).rejects.toThrow('The disk arrived incomplete');
  await expect(receive(Buffer.concat([whole, whole]))).rejects.toThrow('after the end');
  await expect(receive(whole, 100 * MiB)).rejects.toThrow('more than it said');
  await expect(receive(Buffer.alloc(16, 0xff))).rejects.toThrow('impossible size');
});
