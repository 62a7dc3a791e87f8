import { describe, expect, test } from '@jest/globals';
import { Fault } from '@incus/base/fault.js';
import { holds, same } from '../../../../../test/simulation/holds.js';
import type { Seeded } from '../../../../../test/simulation/seeded.js';
import { duplexPair } from '../../sftp/duplex-pair.js';
import { NbdClient } from './nbd-client.js';
import { handshake } from './nbd-handshake.js';
import { type Pending, replies } from './nbd-replies.js';
import { feeding, numbers, type Parser } from './nbd-wire.js';

const GIB = 2 ** 30;
const TARGET = { name: 'root', context: 'base:allocation' };
const CONTEXT = 7;
const [NONE, DATA, HOLE, STATUS, ERROR] = [0, 1, 2, 5, 32769];

const long = (value: number): Buffer => numbers(Math.floor(value / 2 ** 32), value % 2 ** 32);
const sized = (head: Buffer, parts: readonly Buffer[]): Buffer => Buffer.concat([head, numbers(Buffer.concat(parts).length), ...parts]);
const optionReply = (option: number, type: number, ...parts: Buffer[]): Buffer => sized(numbers(0x3e889, 0x45565a9, option, type), parts);
const chunk = (cookie: number, type: number, isDone: boolean, ...parts: Buffer[]): Buffer =>
  sized(numbers(0x668e33ef, Number(isDone) * 2 ** 16 + type, 0, cookie), parts);
const GREETING = Buffer.from('NBDMAGICIHAVEOPT\0\x03');
const opening = (bytes: number): Buffer =>
  Buffer.concat([
    ...[GREETING, optionReply(8, 1)],
    ...[optionReply(10, 4, numbers(CONTEXT), Buffer.from(TARGET.context)), optionReply(10, 1)],
    ...[optionReply(7, 3, Buffer.alloc(2), long(bytes), Buffer.alloc(2)), optionReply(7, 1)],
  ]);

/** @param answers The server's reply to each request. */
function connected(bytes: number, answers: Buffer[], greeting = opening(bytes), patienceMs?: number): Promise<NbdClient> {
  const [client, server] = duplexPair();
  server.on('data', (message: Buffer) => {
    const answer = message.readUInt32BE(0) === 0x25609513 ? answers.shift() : undefined;
    if (answer !== undefined) server.write(answer);
  });
  server.write(greeting);
  return NbdClient.open(client, { ...TARGET, bytes }, patienceMs);
}

describe('the NBD client', () => {
  test('joins data and holes, also of interleaved replies', async () => {
    const second = [
      chunk(2, DATA, true, long(5 * GIB), Buffer.from('xyz')),
      chunk(1, HOLE, false, long(2), numbers(2)),
      chunk(1, NONE, true),
    ];
    const client = await connected(6 * GIB, [chunk(1, DATA, false, long(0), Buffer.from('ab')), Buffer.concat(second)]);
    expect((await Promise.all([client.read(0, 4), client.read(5 * GIB, 3)])).map(String)).toEqual(['ab\0\0', 'xyz']);
    client.close();
    await expect(client.read(0, 1)).rejects.toThrow('closed');
  });

  test('joins ranges across replies, and cuts the last one at the end of the disk', async () => {
    const status = (cookie: number, ...extents: number[]): Buffer => chunk(cookie, STATUS, true, numbers(CONTEXT, ...extents));
    const client = await connected(2 * GIB, [status(1, 10, 0, 20, 1), status(2, 5, 1, GIB, 0), status(3, 3 * GIB, 1)]);
    const ranges: unknown[] = [];
    for await (const range of client.ranges((flags) => flags === 1)) ranges.push(range);
    expect(ranges).toEqual([
      { start: 10, end: 35 },
      { start: GIB + 35, end: 2 * GIB },
    ]);
  });

  test.each([
    ['a gap', chunk(1, DATA, true, long(1), Buffer.from('abc')), 'wrong offset'],
    ['too much data', chunk(1, DATA, true, long(0), Buffer.from('abcde')), 'wrong offset'],
    ['too little data', chunk(1, DATA, true, long(0), Buffer.from('abc')), 'incomplete'],
    ['a reply to no request', chunk(9, NONE, true), 'unknown cookie'],
    ['a chunk without progress', chunk(1, NONE, false), 'unexpected chunk'],
    ['an error of 4 GiB', numbers(0x668e33ef, ERROR, 0, 1, 2 ** 32 - 1), 'at most 8192'],
    ['an error', chunk(1, ERROR, true, numbers(5), Buffer.from('\0\x04bad\x1b')), 'error 5, bad?'],
    ['a simple reply without data', numbers(0x67446698, 0, 0, 1), 'not a structured reply'],
  ])('fails this and later reads after %s', async (_what, answer, message) => {
    const client = await connected(GIB, [answer]);
    await expect(client.read(0, 4)).rejects.toThrow(message);
    await expect(client.read(0, 4)).rejects.toThrow(message);
  });

  test('refuses an export of a different size, and reports a refused option', async () => {
    await expect(connected(GIB, [], opening(512))).rejects.toThrow('has 512 bytes');
    const refusal = Buffer.concat([GREETING, optionReply(8, 2 ** 31 + 1, Buffer.from('no'))]);
    await expect(connected(GIB, [], refusal)).rejects.toThrow('refused option 8: no');
  });

  test('gives up on a silent server', async () => {
    await expect(connected(GIB, [], GREETING, 5)).rejects.toThrow('did not answer');
    await expect(connected(GIB, [], opening(GIB), 50).then((client) => client.read(0, 1))).rejects.toThrow('did not answer');
  });
});

describe('the parser of replies', () => {
  const BYTES = 200;

  /** A valid conversation with one read and one block status. */
  function conversation(random: Seeded): { readonly stream: Buffer; readonly content: Buffer } {
    const content = Buffer.alloc(BYTES);
    const chunks = [opening(GIB), chunk(2, STATUS, true, numbers(CONTEXT, random.between(1, GIB), random.below(4)))];
    for (let at = 0; at < BYTES;) {
      const [length, isHole] = [random.between(1, BYTES - at), random.chance(0.5)];
      const payload = isHole ? numbers(length) : content.subarray(at, at + length).fill(random.between(1, 255));
      chunks.push(chunk(1, isHole ? HOLE : DATA, false, long(at), payload));
      at += length;
    }
    return { stream: Buffer.concat([...chunks, chunk(1, NONE, true)]), content };
  }

  /** Feeds the stream in random pieces. @returns The result of the read. */
  function parse(random: Seeded, stream: Buffer, unwritten: number): Buffer | undefined {
    let result: Buffer | undefined;
    const pending = new Map<bigint, Pending>([
      [1n, { at: 0, target: Buffer.alloc(BYTES, unwritten), filled: 0, resolve: (data) => (result = data) }],
      [2n, { at: 0, target: undefined, filled: 0, resolve: (extents) => same(extents.readUInt32BE(0) > 0, true, 'an extent advances') }],
    ]);
    function* parser(): Parser<never> {
      return yield* replies(pending, (yield* handshake(TARGET, () => undefined)).contextId);
    }
    function* bounded(): Parser<never> {
      for (const inner = parser(); ;) {
        const { value } = inner.next();
        same(value.length <= 2 * 1024 ** 2, true, 'a buffer is small');
        yield value;
      }
    }
    const feed = feeding(bounded());
    try {
      for (let at = 0; at < stream.length;) feed(stream.subarray(at, (at += random.between(1, 60))));
    } catch (error) {
      if (!(error instanceof Fault)) throw error;
    }
    return result;
  }

  holds('returns the content, however the stream is split', (random) => {
    const { stream, content } = conversation(random);
    same(parse(random, stream, 0xee)?.toString('hex'), content.toString('hex'), 'content');
  });

  holds('ends a damaged stream with a fault, and never returns memory that the server has not written', (random) => {
    for (let round = 0; round < 20; round++) {
      const { stream } = conversation(random);
      for (let left = random.between(1, 3); left > 0; left--)
        stream[random.below(stream.length)] = random.pick([0, 1, 2, 5, 0x80, 0xff, random.below(256)]);
      same(parse(random, stream, 0xaa)?.toString('hex'), parse(random, stream, 0x55)?.toString('hex'), 'result');
    }
  });
});
