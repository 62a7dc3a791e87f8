import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { describeIf } from '../../../../../test/fixtures/skip.js';
import { holds } from '../../../../../test/simulation/holds.js';
import type { Seeded } from '../../../../../test/simulation/seeded.js';
import { findSidecar } from '../../host/programs/sidecar-path.js';

const SIDECAR = findSidecar(process.env);
const PAGE = 4096;
const MEMORY = randomBytes(600 * PAGE);
/** Keeps the file in its memory, from the start of a page on. */
const GUEST = `globalThis.kept = new Uint8Array(new ArrayBuffer(${MEMORY.length}, { maxByteLength: ${MEMORY.length} }));
fs.readSync(fs.openSync(process.argv[1]), kept); console.log(); process.stdin.resume()`;

let work: string;
let count = 0;
const at = (name: string): string => join(work, name);
const sidecar = (...args: string[]): Buffer => execFileSync(SIDECAR, args, { maxBuffer: 2 ** 30 });
const pageOf = (number: number): Buffer => MEMORY.subarray(number * PAGE, (number + 1) * PAGE);

function send(files: Readonly<Record<string, Buffer>>): Buffer {
  const directory = at(`sent-${++count}`);
  mkdirSync(join(directory, 'images'), { recursive: true });
  for (const [name, content] of Object.entries(files)) writeFileSync(join(directory, name), content, { mode: 0o640 });
  return sidecar('state-send', at('index'), directory);
}

function receive(input: Buffer): { readonly directory: string; readonly status: number | null; readonly said: string } {
  const directory = join(mkdtempSync(at('received-')), 'state');
  const { status, stderr } = spawnSync(SIDECAR, ['state-receive', at('pages'), directory], { input, encoding: 'utf8' });
  return { directory, status, said: stderr.trim() };
}

/** Runs of known pages, of new ones, and of pages that differ in one bit, and then a part of a page. */
function randomImage(random: Seeded): Buffer {
  const runs = Array.from({ length: random.below(8) }, () => {
    const first = random.below(300);
    const run = Buffer.from(MEMORY.subarray(first * PAGE, (first + random.between(1, 300)) * PAGE));
    const changed = random.below(run.length);
    if (random.chance(0.5)) run.writeUInt8(run.readUInt8(changed) ^ (1 << random.below(8)), changed);
    return random.chance(0.2) ? run.reverse() : run;
  });
  return Buffer.concat([...runs, pageOf(0).subarray(0, random.chance(0.5) ? 0 : random.below(PAGE))]);
}

describeIf(existsSync(SIDECAR) && process.getuid?.() === 0, 'needs root and the native helper')('memory that is sent ahead', () => {
  let limited: Buffer;

  beforeAll(async () => {
    work = mkdtempSync(join(tmpdir(), 'incus-ts-transit-'));
    writeFileSync(at('memory'), MEMORY);
    const guest = spawn(process.execPath, ['--eval', GUEST, at('memory')]);
    await once(guest.stdout, 'data');
    const [pid, ended] = [String(guest.pid), String(spawnSync('true').pid)];
    writeFileSync(at('pages'), sidecar('pages-ahead', at('index'), String(2 ** 27), ended, pid, pid));
    limited = sidecar('pages-ahead', at('small-index'), String(100 * PAGE), pid);
    guest.stdin.end();
    await once(guest, 'exit');
  });
  afterAll(() => rmSync(work, { recursive: true }));

  test('has each page of a process once, and no more than the limit', () => {
    const pages = readFileSync(at('pages'));
    const first = pages.indexOf(pageOf(7));
    expect([first % PAGE, pages.indexOf(pageOf(7), first + 1)]).toEqual([0, -1]);
    expect(limited.length).toBe(100 * PAGE);
  });

  test('is not sent again with the state, wherever its pages are by then', () => {
    const reordered = Buffer.concat([MEMORY.subarray(300 * PAGE), randomBytes(PAGE), MEMORY.subarray(0, 300 * PAGE)]);
    expect(send({ 'images/pages-1.img': reordered }).length).toBeLessThan(2 * PAGE);
  });

  holds('makes the same files at the target', (random) => {
    const files = { 'images/pages-1.img': randomImage(random), seal: randomImage(random).subarray(0, 32) };
    const { directory, status, said } = receive(send(files));
    expect([status, said]).toEqual([0, '']);
    for (const [name, content] of Object.entries(files)) {
      expect(readFileSync(join(directory, name)).equals(content)).toBe(true);
      expect(statSync(join(directory, name)).mode & 0o777).toBe(0o640);
    }
    for (const made of [directory, at(`sent-${count}`)]) rmSync(made, { recursive: true });
  });

  holds('refuses a stream that breaks off, and survives a damaged one', (random) => {
    const stream = send({ 'images/pages-1.img': Buffer.concat([pageOf(1), Buffer.from('rest')]), seal: Buffer.from('seal') });
    expect(receive(stream.subarray(0, random.below(stream.length)))).toMatchObject({
      status: 1,
      said: 'the stream of the state breaks off',
    });
    for (let left = random.between(1, 4); left > 0; left--) stream.writeUInt8(random.below(256), random.below(stream.length));
    expect([0, 1]).toContain(receive(stream).status);
  });

  test.each(['../x', '/x/y'])('refuses the path %s', (path) => {
    const stream = send({ seal: Buffer.from('key') });
    stream.write(path, stream.indexOf('seal'));
    const { directory, said } = receive(stream);
    expect([said, readdirSync(join(directory, '..'))]).toEqual(['the stream of the state has a path outside of it', ['state']]);
  });
});
