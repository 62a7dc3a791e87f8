import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import type { Clock } from '@incus/base/clock.js';
import type { CopyOptions, Copier } from '../trees/tree-copy.js';
import { Trash } from '../trees/tree-removal.js';
import { SpareClones } from './spare-clones.js';
import type { UseImage } from '../trees/back-end.js';

/** Copies when the test says so; half a copy is there from the start. */
class SlowCopier implements Copier {
  private readonly waiting: (() => void)[] = [];
  begun = 0;

  async copy(source: string, target: string, options: CopyOptions = {}): Promise<void> {
    await mkdir(target, { recursive: true });
    await new Promise<void>((resolve, reject) => {
      const killed = (): void => reject(new Error('killed'));
      if (options.signal?.aborted === true) killed();
      options.signal?.addEventListener('abort', killed, { once: true });
      this.waiting.push(resolve);
      this.begun++;
    });
    await writeFile(join(target, 'content'), source);
  }

  finish(): void {
    for (const go of this.waiting.splice(0)) go();
  }
}

/** It is always quiet. */
const clock: Clock = {
  nowMs: () => 0,
  sleep: (_ms, signal) => (signal?.aborted === true ? Promise.reject(new Error('disturbed')) : Promise.resolve()),
};
const use: UseImage = async (copy) => {
  await copy('image');
  return true;
};

let work: string;
let staging: string;
let copier: SlowCopier;
let trash: Trash;
let spares: SpareClones;
const problems: string[] = [];

beforeEach(async () => {
  work = await mkdtemp(join(tmpdir(), 'incus-ts-spares-'));
  staging = join(work, 'staging');
  await mkdir(staging);
  await mkdir(join(work, 'trash'));
  problems.length = 0;
  copier = new SlowCopier();
  const note = (what: string, error: unknown): void => void problems.push(`${what}: ${String(error)}`);
  trash = new Trash(join(work, 'trash'), (error) => note('trash', error));
  spares = new SpareClones(staging, copier, trash, clock, { countMax: 2, quietMs: 1 }, note);
});
afterEach(async () => {
  await spares.stop();
  await trash.emptied();
  // Nothing of what was made or half-made stays.
  expect(await readdir(staging)).toEqual([]);
  expect(problems).toEqual([]);
  await rm(work, { recursive: true, force: true });
});

async function until(holds: () => boolean): Promise<void> {
  const deadline = Date.now() + 5000;
  while (!holds()) {
    if (Date.now() > deadline) throw new Error('It did not happen');
    await new Promise((resolve) => setImmediate(resolve));
  }
}
const target = (name: string): string => join(work, name);

test('a half-made spare is not handed out but can be waited for, by one', async () => {
  spares.prepare('a', use);
  await until(() => copier.begun === 1);
  const first = spares.take('a', target('first'));
  expect(await spares.take('a', target('second'))).toBe(false);
  expect(await spares.take('b', target('other'))).toBe(false);
  copier.finish();
  expect(await first).toBe(true);
  expect(await readFile(join(target('first'), 'content'), 'utf8')).toBe('image');
  expect(await spares.take('a', target('third'))).toBe(false);
});

test('who gives up waiting leaves the spare to the next', async () => {
  spares.prepare('a', use);
  await until(() => copier.begun === 1);
  const abort = new AbortController();
  const waiting = spares.take('a', target('first'), abort.signal);
  abort.abort();
  expect(await waiting).toBe(false);
  copier.finish();
  await spares.settled();
  expect(await spares.take('a', target('second'))).toBe(true);
});

test('who waits for a spare whose image goes away gets none', async () => {
  spares.prepare('a', use);
  await until(() => copier.begun === 1);
  const waiting = spares.take('a', target('first'));
  await spares.drop('a');
  expect(await waiting).toBe(false);
  await spares.settled();
});

test('an image that is gone has no spare', async () => {
  spares.prepare('a', () => Promise.resolve(false));
  await spares.settled();
  expect(await spares.take('a', target('first'))).toBe(false);
});

test('the images launched last have spares, no more than allowed', async () => {
  for (const fingerprint of ['a', 'b', 'c']) {
    spares.prepare(fingerprint, use);
    await until(() => copier.begun > 0);
    copier.begun = 0;
    copier.finish();
    await spares.settled();
  }
  expect(await readdir(staging)).toHaveLength(2);
  expect(await spares.take('a', target('first'))).toBe(false);
  expect(await spares.take('b', target('second'))).toBe(true);
  expect(await spares.take('c', target('third'))).toBe(true);
});

test('the end of the daemon ends the copy', async () => {
  spares.prepare('a', use);
  await until(() => copier.begun === 1);
  await spares.stop();
  spares.prepare('a', use);
  await spares.settled();
  expect(copier.begun).toBe(1);
});

test.each([
  { busyPauses: 0, expected: 1 },
  { busyPauses: 3, expected: 4 },
  { busyPauses: 99, expected: 10 },
])('with CPUs that are busy for $busyPauses pauses, the copy begins after $expected', async ({ busyPauses, expected }) => {
  let pauses = 0;
  let idleMs = 0;
  const sleep = (ms: number): Promise<void> => {
    if (++pauses > busyPauses) idleMs += ms;
    return Promise.resolve();
  };
  const options = { countMax: 1, quietMs: 1, idleMs: () => idleMs };
  spares = new SpareClones(staging, copier, trash, { ...clock, sleep }, options, (what) => problems.push(what));
  spares.prepare('a', use);
  await until(() => copier.begun === 1);
  expect(pauses).toBe(expected);
});
