import { mkdtemp, readdir, rm, truncate } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { ApparmorCache } from './apparmor-cache.js';

let directory: string;
let compilations: number;
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'incus-ts-apparmor-'));
  compilations = 0;
});
afterEach(() => rm(directory, { recursive: true }));

const newCache = (): ApparmorCache =>
  new ApparmorCache(directory, async (name, { always }) => {
    compilations++;
    return Buffer.from(`${name} ${always.join().replace('^', `${name}//`)}`);
  });

const profile = async (name: string, rule: string, cache = newCache()): Promise<string> =>
  (await cache.profile(name, { always: [rule], sinceParser4: [] })).toString();

test('profiles with the same rules are compiled once, also at the same time and by a later daemon', async () => {
  const cache = newCache();
  expect(await Promise.all([profile('one', 'file', cache), profile('two', 'file', cache)])).toEqual(['one file', 'two file']);
  expect(await profile('six', 'file')).toBe('six file');
  expect(compilations).toBe(1);
  expect(await profile('six', 'mount')).toBe('six mount');
});

test('rules with the name of the profile are compiled once for each name', async () => {
  for (const name of ['one', 'two', 'one']) await profile(name, 'signal peer=@{profile_name}');
  expect(compilations).toBe(2);
});

test('a hat gets the name of its profile', async () => {
  expect(await profile('one', '^hat')).toBe('one one//hat');
});

test('rules that include a file are compiled every time', async () => {
  await profile('one', '#include <local/mine>');
  await profile('one', '#include <local/mine>');
  expect(compilations).toBe(2);
});

test.each([0, 37])('a file that was cut to %d bytes is compiled again', async (bytes) => {
  await profile('one', 'file');
  for (const name of await readdir(directory)) await truncate(join(directory, name), bytes);
  expect(await profile('one', 'file')).toBe('one file');
});

test('the cache keeps at most 256 files', async () => {
  for (let rule = 0; rule < 257; rule++) await profile('one', String(rule));
  expect(await readdir(directory)).toHaveLength(129);
});
