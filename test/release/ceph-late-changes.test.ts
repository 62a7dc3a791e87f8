/** A real Ceph applies all or part of a command, which then reports a timeout. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { TestDaemon } from '../fixtures/daemon.js';
import { RbdClients } from '../fixtures/rbd-clients.js';
import { TestCeph } from '../harness/ceph.js';

jest.setTimeout(300_000);

const [OLD, NEW] = ['custom_default_old', 'custom_default_new'];
const RENAME = `rbd rename remote/${OLD} remote/${NEW}`;
const copyName = (from: string, to: string): string => `rados --pool=remote cp rbd_id.${from} rbd_id.${to}`;

/** Runs the file `instead`, once, in place of the command that matches the file `pattern`. Ceph then seems silent until the file `silent` is empty. */
const WRAPPER = `#!/bin/sh
cd "$(dirname "$0")"
PATH=\${PATH#*:}
if [ -e instead ] && echo "$*" | grep -qEf pattern; then sh -e instead "$@" || exit; mv instead silent; fi
if [ -s silent ]; then echo '(110) Connection timed out' >&2; exit 110; fi
exec rbd "$@"
`;

let ceph: TestCeph;
let clients: RbdClients;
let daemon: TestDaemon;

const file = (name: string): string => join(ceph.folder, 'bin', name);
const ok = (words: string, input = ''): string => daemon.ok(words.split(' '), { client: 'ours', input });

function timeOut(words: string, pattern: string, script = 'rbd "$@"'): void {
  writeFileSync(file('pattern'), pattern);
  writeFileSync(file('instead'), script);
  expect(daemon.incus(words.split(' ')).stderr).toContain('did not answer');
}

const answerAgain = (): void => writeFileSync(file('silent'), '');

beforeAll(async () => {
  ceph = await TestCeph.start();
  clients = new RbdClients(ceph, 'host');
  mkdirSync(file(''));
  writeFileSync(file('rbd'), WRAPPER, { mode: 0o755 });
  const environment = { ...clients.environment, PATH: `${file('')}:${clients.environment['PATH']}` };
  daemon = await TestDaemon.start({ name: 'late-changes', environment });
  ok('storage create remote ceph ceph.osd.pg_num=4');
  ok('storage volume create remote old size=16MiB');
  ok('storage volume file push - remote old/note', 'kept');
});

afterAll(async () => {
  await daemon.discard();
  clients.dispose();
  await ceph.stop();
});

test.each([
  ['nothing', 'true', false],
  ['the new name', copyName(OLD, NEW), false],
  ['all but the removal of the old name', `${RENAME}; ${copyName(NEW, OLD)}`, false],
  ['everything', RENAME, false],
  ['everything, and the daemon is killed', RENAME, true],
])('a volume keeps its name and data when Ceph has applied %s', async (_, script, isKilled) => {
  timeOut('storage volume rename remote old new', '^rename', script);
  if (isKilled) await daemon.crash();
  answerAgain();
  if (isKilled) await daemon.launch();
  ok('storage volume snapshot create remote old');
  expect(ok('storage volume file pull remote old/note -')).toBe('kept');
  expect((await ceph.run('rados', 'ls', '--pool=remote')).match(/^rbd_id\.custom.*/gm)).toEqual([`rbd_id.${OLD}`]);
});

test.each(['snap create', 'diff', 'snap rename'])(
  'a restore that times out at "%s" changes nothing, and later writes stay',
  async (step) => {
    ok('storage volume file push - remote old/note', 'older');
    ok('storage volume snapshot create remote old before');
    ok('storage volume file push - remote old/note', 'newer');
    timeOut('storage volume snapshot restore remote old before', `^${step}`);
    answerAgain();
    expect(ok('storage volume file pull remote old/note -')).toBe('newer');
    ok('storage volume snapshot delete remote old before');
    expect(ok('storage volume file pull remote old/note -')).toBe('newer');
    expect(await ceph.run('rbd', 'snap', 'ls', `remote/${OLD}`)).not.toContain('incus-ts');
    ok('storage volume file push - remote old/note', 'later');
    await daemon.stop();
    await daemon.launch();
    expect(ok('storage volume file pull remote old/note -')).toBe('later');
  },
);

test('a VM keeps both images when the rename of the second times out', async () => {
  ok('init v1 --empty --vm --storage remote --device root,size=16MiB');
  timeOut('rename v1 v2', '^rename remote/virtual-machine_v1 ');
  answerAgain();
  ok('snapshot create v1 after');
  for (const image of ['virtual-machine_v1', 'virtual-machine_v1.block'])
    expect(await ceph.run('rbd', 'snap', 'ls', `remote/${image}`)).toContain('snapshot_after');
});

test.each([
  ['create v1 next', '^snap create remote/virtual-machine_v1@', ['after', 'next']],
  ['rename v1 next last', '^snap rename remote/virtual-machine_v1@', ['after', 'last']],
])('"snapshot %s" can be repeated after Ceph has applied it late', async (words, pattern, names) => {
  timeOut(`snapshot ${words}`, pattern);
  answerAgain();
  ok(`snapshot ${words}`);
  for (const image of ['virtual-machine_v1', 'virtual-machine_v1.block'])
    expect((await ceph.run('rbd', 'snap', 'ls', `remote/${image}`)).match(/(?<=snapshot_)\w+/g)).toEqual(names);
});

test('a restore does not read the mapping that a failed one has left', () => {
  ok('storage volume snapshot create remote old same');
  timeOut('storage volume snapshot restore remote old same', '^diff');
  answerAgain();
  ok('storage volume snapshot rename remote old same earlier');
  ok('storage volume file push - remote old/note', 'second');
  ok('storage volume snapshot create remote old same');
  ok('storage volume file push - remote old/note', 'third');
  ok('storage volume snapshot restore remote old same');
  expect(ok('storage volume file pull remote old/note -')).toBe('second');
});

test('a rename that a different member has repeated stays', async () => {
  timeOut('storage volume rename remote old new', '^rename');
  await daemon.crash();
  answerAgain();
  const { id } = JSON.parse(await ceph.run('rbd', 'info', `remote/${NEW}`, '--format=json')) as { readonly id: string };
  await ceph.run('rados', '--pool=remote', 'rm', `incus-ts.holder.${id}`);
  await ceph.run('rados', '--pool=remote', 'lock', 'get', `incus-ts.holder.${id}`, 'holder', '--lock-cookie=2');
  await daemon.launch();
  ok('snapshot create v1');
  expect(await ceph.run('rbd', 'ls', 'remote')).toContain(NEW);
});
