/** What the tree walkers of the native helper can reach, as seen from outside, and what must still work for them. */
import { execFileSync, spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { NATIVE_FILES } from '../../tools/build/native-sources.mjs';
import { whyNoBtrfs } from '../fixtures/btrfs.js';
import { testUnless } from '../fixtures/skip.js';
import { SIDECAR, TreeBed } from '../fixtures/tree-bed.js';

const READS_TREES = '0000000000200004';
const WRITES_TREES = '000000008820001b';
/** Version 1, the end, and nothing left out. */
const EMPTY_ARCHIVE = Buffer.concat([Buffer.from([1]), Buffer.alloc(23)]);

let bed: TreeBed;
beforeAll(() => void (bed = new TreeBed()));
afterAll(() => bed.dispose());

/** @returns Each line of `trees inspect` once. */
function inspect(args: readonly string[], env: Readonly<Record<string, string>> = {}): string[] {
  const input = args[0] === 'deep-unpack' ? EMPTY_ARCHIVE : 'f';
  const { status, stderr } = spawnSync(bed.tool, ['inspect', SIDECAR, ...args], { input, env, encoding: 'utf8' });
  expect([status, stderr]).toEqual([0, expect.any(String)]);
  return [...new Set(stderr.trimEnd().split('\n'))].toSorted();
}

test.each([
  'copy READ WRITTEN',
  'mirror READ WRITTEN',
  'mirror --host READ WRITTEN',
  'shift WRITTEN b:0:1:1',
  'shift --check READ b:0:1:1',
  'nodes WRITTEN',
  'deep-pack READ',
  'deep-probe READ',
  'deep-unpack WRITTEN',
])('"%s" reaches only its trees, with the capabilities for files and a filter', (line) => {
  const trees: Readonly<Record<string, string>> = { READ: bed.chain(2), WRITTEN: bed.newDirectory() };
  const words = line.split(' ');
  const reached = words.flatMap((word) => {
    const tree = trees[word];
    return tree === undefined ? [] : `${word === 'READ' ? 'reads' : 'writes'} ${statSync(tree).ino}`;
  });
  const capabilities = words.includes('WRITTEN') ? WRITES_TREES : READS_TREES;
  const confined = [`CapPrm:\t${capabilities}`, 'NoNewPrivs:\t1', 'Seccomp:\t2'];
  expect(inspect(words.map((word) => trees[word] ?? word))).toEqual([...confined, ...reached]);
});

test('the mirror of a single file reaches no directory', () => {
  const directory = bed.newDirectory();
  writeFileSync(join(directory, 'from'), 'content');
  const seen = inspect(['mirror', '--host', join(directory, 'from'), join(directory, 'to')]);
  expect(seen).toEqual([`CapPrm:\t${WRITES_TREES}`, 'NoNewPrivs:\t1', 'Seccomp:\t2']);
  expect(readFileSync(join(directory, 'to'), 'utf8')).toBe('content');
});

test('the mirror of a single file does not open a device node', () => {
  const directory = bed.newDirectory();
  const [file, node] = [join(directory, 'file'), join(directory, 'node')];
  writeFileSync(file, 'content');
  // No driver has this number, so an attempt to open it would fail differently.
  execFileSync('mknod', [node, 'c', '60', '0']);
  for (const paths of [
    [file, node],
    [node, file],
  ])
    expect(spawnSync(SIDECAR, ['mirror', '--host', ...paths], { input: 'f', encoding: 'utf8' }).stderr).toContain('Failed to use');
});

test('INCUS_SECURITY_SANDBOX turns it off', () => {
  expect(inspect(['nodes', bed.newDirectory()], { INCUS_SECURITY_SANDBOX: 'Off' })).toContainEqual(expect.stringContaining('with links'));
});

test('a host that refuses the sandbox still copies', () => {
  const [tree, copy] = [bed.newDirectory(), bed.newDirectory()];
  writeFileSync(join(tree, 'file'), 'content');
  execFileSync('setpriv', ['--bounding-set', '-sys_admin', SIDECAR, 'copy', tree, copy]);
  expect(bed.describe(copy)).toEqual(bed.describe(tree));
});

test.each(['copy', 'mirror'])('%s still enters the mounts in its source', (command) => {
  const [tree, copy] = [bed.newDirectory(), bed.newDirectory()];
  mkdirSync(join(tree, 'mounted'));
  const script = `mount -t tmpfs inner "$1/mounted"; echo inside > "$1/mounted/file"; exec "$0" ${command} "$1" "$2"`;
  execFileSync('unshare', ['--mount', 'sh', '-ec', script, SIDECAR, tree, copy], { input: 'f' });
  expect(readFileSync(join(copy, 'mounted/file'), 'utf8')).toBe('inside\n');
});

testUnless(whyNoBtrfs())('copies share their data with the source, also on a kernel that cannot clone between mounts', () => {
  const btrfs = new TreeBed('btrfs');
  try {
    const tree = btrfs.newDirectory();
    writeFileSync(join(tree, 'file'), randomBytes(2 ** 20));
    for (const prefix of [['env'], ['setarch', '--uname-2.6']]) {
      for (const command of ['copy', 'mirror']) {
        const copy = btrfs.newDirectory();
        execFileSync('env', [...prefix, SIDECAR, command, tree, copy], { input: 'f' });
        expect(execFileSync('filefrag', ['-sv', join(copy, 'file')], { encoding: 'utf8' })).toContain('shared');
      }
    }
  } finally {
    btrfs.dispose();
  }
});

/** The sources that list directories without the walkers' sandbox, and why they may. */
const NO_WALKERS: Readonly<Record<string, string>> = {
  'fence.c': "lists the daemon's run directory",
  'freezer.c': 'lists cgroups',
  'idle.c': 'lists /proc',
  'intercept.c': 'lists /proc',
  'lane-files.c': "makes the daemon's own file calls",
  'sandbox.c': 'changes owners in the mounts of its own sandbox',
  'sftp-requests.c': 'runs inside the instance',
  'state-stream.c': 'lists the images that CRIU wrote, which no guest can reach',
  'sysctls.c': 'lists /proc/sys',
};

test('each source that lists directories confines itself, or is known to be no walker', () => {
  const unconfined = NATIVE_FILES.filter((path) => {
    const text = readFileSync(path, 'utf8');
    return /\b(readdir|scandir(at)?|n?ftw|fts_open)\(|getdents/.test(text) && !text.includes('confine_walker(');
  });
  expect(unconfined.filter((path) => NO_WALKERS[basename(path)] === undefined)).toEqual([]);
});
