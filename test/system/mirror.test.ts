import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { afterEach, beforeEach, expect, jest, test } from '@jest/globals';
import { until } from '../fixtures/until.js';
import { Mirror } from '@incus/drivers/storage/trees/mirror.js';

// A draft waits for all writes to the file system.
jest.setTimeout(120_000);

let work: string;

const sh = (script: string): string => execFileSync('sh', ['-ec', script], { cwd: work, encoding: 'utf8' });

const open = (source: string, target: string, isOnHost = false): Promise<Mirror> =>
  Mirror.open({ sidecar: resolve('.build/native/incus-sidecar'), source: join(work, source), target: join(work, target), isOnHost });

const differences = (): string => sh('rsync --dry-run -aHAX --checksum --delete --itemize-changes --modify-window=-1 from/ to');

/** A draft leaves out the files that have just changed. */
async function drafted(): Promise<Mirror> {
  const madeMs = Date.now();
  const mirror = await open('from', 'to');
  await until(() => Date.now() > madeMs + 150, 10_000, 'the files to settle');
  await mirror.draft();
  return mirror;
}

beforeEach(() => {
  work = mkdtempSync(join(tmpdir(), 'incus-mirror-'));
  sh(`mkdir -p from/a from/b from/gone/deep from/linked; cd from; mkfifo pipe; ln -s a link
    for name in a/f b/f gone/deep/f same kind one mapped; do echo $name > $name; done; touch -r a/f b/f same; ln one linked/two
    chgrp 7 linked; chmod g+s linked; python3 -c 'import os; os.setxattr("a", "user.old", b"1")'`);
});
afterEach(() => rmSync(work, { recursive: true }));

test('the last pass finds changes that keep size and time', async () => {
  const mirror = await drafted();
  sh(`cd from; echo SAME > same; touch -r a/f same; mv a c; mv b a; mv c b; rm -r gone kind; mkdir kind; echo file > gone
    mv linked moved; ln -sfn b link; ln a/f three; python3 -c 'import os; os.setxattr("mapped", "user.new", b"2")'`);
  await mirror.finish();
  expect(differences()).toBe('');
});

test('the last pass finds a write to a mapped page that was dirty before the draft', async () => {
  const script = 'import mmap; f = open("from/mapped", "r+b"); m = mmap.mmap(f.fileno(), 0); m[0] = 65; print(); input(); m[0] = 66';
  const writer = spawn('python3', ['-uc', script], { cwd: work });
  await once(writer.stdout, 'data');
  const mirror = await drafted();
  writer.stdin.end('\n');
  await once(writer, 'exit');
  await mirror.finish();
  expect(sh('cat to/mapped')).toBe('Bapped\n');
});

test('a path of the host is replaced without following a link', async () => {
  sh('mkdir to outside; echo kept > outside/f; ln -s ../outside to/a; ln -s outside planted');
  await (await open('from', 'to', true)).finish();
  await expect((await open('from', 'planted', true)).finish()).rejects.toThrow('Failed to open');
  await expect((await open('from/one', 'planted/f', true)).finish()).rejects.toThrow('Failed to open');
  expect([differences(), sh('cat outside/*')]).toEqual(['', 'kept\n']);
});
