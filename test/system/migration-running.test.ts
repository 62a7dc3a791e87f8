/** A running container is copied to a different server in two passes of rsync. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { TestDaemon } from '../fixtures/daemon.js';
import { freePort } from '../fixtures/free-port.js';
import { busyboxImage } from '../fixtures/images/images.js';

/** Counts in `unseen`, which keeps its size and time, and then in `seen`. The temporary file comes and goes. */
const COUNTER = `n=1000000; while n=$((n + 1)); do
  echo $n >/tmp.$n; touch -t 200001010000 /tmp.$n; mv /tmp.$n /unseen; echo $n >/tmp.$n; mv /tmp.$n /seen
done`;

const folder = mkdtempSync(join(tmpdir(), 'incus-ts-migration-'));
let source: TestDaemon;
let target: TestDaemon;

const copy = (name: string, ...flags: string[]): string =>
  source.ok(['copy', 'c1', `target:${name}`, '--mode=push', '--stateless', ...flags]);
const countIn = (name: string, file: string): number =>
  Number(readFileSync(join(target.dir, 'storage-pools/default/containers', name, 'rootfs', file), 'utf8'));

beforeAll(async () => {
  source = await TestDaemon.start({ name: 'source' });
  target = await TestDaemon.start({ name: 'target' });
  for (const daemon of [source, target]) daemon.ok(['storage', 'create', 'default', 'dir']);
  const address = `127.0.0.1:${await freePort()}`;
  target.ok(['config', 'set', 'core.https_address', address]);
  const token = target.ok(['config', 'trust', 'add', 'test', '--quiet']).trim();
  source.ok(['remote', 'add', 'target', `https://${address}`, '--accept-certificate', '--token', token]);
  source.ok(['image', 'import', (await busyboxImage(folder)).metadataPath, '--alias', 'bb']);
  source.ok(['launch', 'bb', 'c1', '--storage', 'default']);
  source.ok(['exec', 'c1', '--', 'sh', '-c', 'setsid sh -c "$0" >/log 2>&1 & until [ -e /seen ]; do :; done', COUNTER]);
}, 120_000);

afterAll(async () => {
  source.incus(['delete', '--force', 'c1']);
  for (const daemon of [source, target]) await daemon.dispose();
  rmSync(folder, { recursive: true });
});

test('a copy and a refresh have the files of one instant, also those that kept their size and time', () => {
  for (const flags of [[], ['--refresh']]) {
    copy('whole', ...flags);
    expect([0, 1]).toContain(countIn('whole', 'unseen') - countIn('whole', 'seen'));
  }
}, 120_000);

test('an inconsistent copy succeeds although files vanish', () => {
  copy('loose', '--allow-inconsistent');
  expect(countIn('loose', 'seen')).toBeGreaterThan(1_000_000);
}, 120_000);

test('a running container that changes no file is copied', () => {
  source.ok(['pause', 'c1']);
  copy('idle');
  expect([0, 1]).toContain(countIn('idle', 'unseen') - countIn('idle', 'seen'));
}, 120_000);
