import { expect, test } from '@jest/globals';
import { ProgressGuard } from './progress-guard.js';

/** Reads 100 chunks in virtual time. @returns The number that arrived. */
async function transfer(chunkBytes: number, serverMs: number, readerMs: number): Promise<number> {
  let nowMs = 0;
  async function* chunks(): AsyncGenerator<Buffer> {
    for (let count = 0; count < 100; count++) {
      nowMs += serverMs;
      yield Buffer.alloc(chunkBytes);
    }
  }
  let arrived = 0;
  for await (const _ of new ProgressGuard(() => nowMs).watch(chunks())) {
    arrived++;
    nowMs += readerMs;
  }
  return arrived;
}

test('a server that sends a byte just before each timeout is given up', async () => {
  await expect(transfer(1, 29_000, 0)).rejects.toThrow('The server sent less than 64 KiB in 120 s');
});

test('a slow link and a slow reader are not', async () => {
  expect(await transfer(16 * 1024, 20_000, 0)).toBe(100);
  expect(await transfer(1, 1, 60_000)).toBe(100);
});
