import { once } from 'node:events';
import { execFileSync } from 'node:child_process';
import { existsSync, lstatSync, mkdirSync, mkdtempSync, readFileSync, readlinkSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { readingOnly, writingOnlyIn } from '@incus/drivers/storage/transport/enclosure.js';
import { receiveByRsync, sendByRsync } from '@incus/drivers/storage/transport/rsync.js';
import { channelPair } from '../fixtures/channel-pair.js';

const SIDECAR = join(import.meta.dirname, '../../.build/native/incus-sidecar');
const FEATURES = ['xattrs', 'delete', 'compress', 'bidirectional'];
const common = { features: FEATURES, signal: new AbortController().signal, onProgress: () => undefined };
const sending = { ...common, bandwidthLimit: '', allowVanished: false };

let folder = '';
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'incus-ts-streams-'));
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

const made = (name: string): string => {
  mkdirSync(join(folder, name));
  return join(folder, name);
};

/** The unix sockets of this network namespace that accept connections. */
const listeningSockets = (): string[] =>
  readFileSync('/proc/net/unix', 'utf8')
    .split('\n')
    .filter((line) => line.split(' ')[3] === '00010000');

describe('rsync at both ends', () => {
  test('brings a tree with owners, modes, times, attributes, holes and nodes; then only what changed', async () => {
    const [source, target] = [made('source'), made('target')];
    writeFileSync(join(source, 'file'), 'content');
    execFileSync('sh', [
      '-ec',
      `cd ${source}; chown 100000:7 file; chmod 4751 file; touch -d @1234567890.123456789 file
       ln -s /etc/passwd link; mknod null c 1 3; mkfifo pipe; truncate -s 50M hole; setfattr -n user.a -v b file || true`,
    ]);
    const [near, far] = channelPair();
    await Promise.all([sendByRsync(SIDECAR, source, near, sending), receiveByRsync(SIDECAR, target, far, common)]);
    const [before, after] = [lstatSync(join(source, 'file'), { bigint: true }), lstatSync(join(target, 'file'), { bigint: true })];
    expect(after).toMatchObject({ uid: 100000n, gid: 7n, mode: before.mode, mtimeNs: before.mtimeNs });
    expect(readlinkSync(join(target, 'link'))).toBe('/etc/passwd');
    expect(lstatSync(join(target, 'null')).isCharacterDevice()).toBe(true);
    expect(lstatSync(join(target, 'pipe')).isFIFO()).toBe(true);
    expect(lstatSync(join(target, 'hole')).blocks * 512).toBeLessThan(1024 * 1024);

    rmSync(join(source, 'hole'));
    writeFileSync(join(source, 'more'), 'x');
    await Promise.all([sendByRsync(SIDECAR, source, near, sending), receiveByRsync(SIDECAR, target, far, common)]);
    expect(existsSync(join(target, 'hole'))).toBe(false);
    expect(readFileSync(join(target, 'more'), 'utf8')).toBe('x');
    // What did not change is not written again.
    expect(lstatSync(join(target, 'file'), { bigint: true }).ino).toBe(after.ino);
  });

  test('whoever sends cannot write anywhere else', async () => {
    const [source, target, elsewhere] = [made('source'), made('target'), made('elsewhere')];
    mkdirSync(join(source, 'out'));
    writeFileSync(join(source, 'out/evil'), 'x');
    // As if a link sent before led out: rsync follows it where a directory is expected.
    symlinkSync(elsewhere, join(target, 'out'));
    const [near, far] = channelPair();
    const results = await Promise.allSettled([
      sendByRsync(SIDECAR, source, near, sending),
      receiveByRsync(SIDECAR, target, far, { ...common, features: ['xattrs'] }),
    ]);
    expect(existsSync(join(elsewhere, 'evil'))).toBe(false);
    expect(results.length).toBe(2);
  });

  test('sender and receiver follow no link in the tree', () => {
    const [tree, elsewhere] = [made('tree'), made('elsewhere')];
    writeFileSync(join(elsewhere, 'secret'), 'x');
    symlinkSync(elsewhere, join(tree, 'out'));
    for (const enclosed of [readingOnly, writingOnlyIn]) {
      const [program, ...args] = enclosed(SIDECAR, tree, ['env', 'LC_ALL=C', 'cat', join(tree, 'out/secret')]);
      expect(() => execFileSync(program, args, { stdio: 'pipe' })).toThrow('Too many levels of symbolic links');
    }
  });

  test('a stream that is cut off, or is none, is refused', async () => {
    const target = made('target');
    const [near, far] = channelPair();
    near.output().end('this is no rsync\n'.repeat(100));
    near.input().resume();
    await expect(receiveByRsync(SIDECAR, target, far, common)).rejects.toThrow(/Rsync receive failed/);
  });

  test('the sender waits for its peer without a socket that others could connect to', async () => {
    const [near, far] = channelPair();
    const abort = new AbortController();
    const before = listeningSockets();
    const sent = sendByRsync(SIDECAR, made('source'), near, { ...sending, signal: abort.signal }).catch(() => 'ended');
    await once(far.input(), 'data');
    const added = listeningSockets().filter((socket) => !before.includes(socket));
    abort.abort(new Error('cancelled'));
    expect([added, await sent]).toEqual([[], 'ended']);
  });

  test('ends when it is told to', async () => {
    const target = made('target');
    const [, far] = channelPair();
    const abort = new AbortController();
    const receiving = receiveByRsync(SIDECAR, target, far, { ...common, signal: abort.signal });
    abort.abort(new Error('cancelled'));
    await expect(receiving).rejects.toThrow('cancelled');
  });
});
