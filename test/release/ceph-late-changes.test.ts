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

/** Runs the file `instead`, once, in place of a rename or a snapshot. Ceph then seems silent until the file `silent` is empty. */
const WRAPPER = `#!/bin/sh
cd "$(dirname "$0")"
PATH=\${PATH#*:}
case "$*" in rename* | 'snap create'*) if [ -e instead ]; then sh -e instead "$@" || exit; mv instead silent; fi ;; esac
if [ -s silent ]; then echo '(110) Connection timed out' >&2; exit 110; fi
exec rbd "$@"
`;

let ceph: TestCeph;
let clients: RbdClients;
let daemon: TestDaemon;

const file = (name: string): string => join(ceph.folder, 'bin', name);
const ok = (words: string, input = ''): string => daemon.ok(words.split(' '), { client: 'ours', input });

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
  writeFileSync(file('instead'), script);
  expect(daemon.incus(['storage', 'volume', 'rename', 'remote', 'old', 'new']).stderr).toContain('did not answer');
  if (isKilled) await daemon.crash();
  writeFileSync(file('silent'), '');
  if (isKilled) await daemon.launch();
  ok('storage volume snapshot create remote old');
  expect(ok('storage volume file pull remote old/note -')).toBe('kept');
  expect((await ceph.run('rados', 'ls', '--pool=remote')).match(/^rbd_id\.custom.*/gm)).toEqual([`rbd_id.${OLD}`]);
});

test('writes after a restore that timed out at its first step survive a restart', async () => {
  ok('storage volume snapshot create remote old before');
  writeFileSync(file('instead'), 'rbd "$@"');
  expect(daemon.incus(['storage', 'volume', 'snapshot', 'restore', 'remote', 'old', 'before']).stderr).toContain('did not answer');
  writeFileSync(file('silent'), '');
  ok('storage volume file push - remote old/note', 'later');
  await daemon.stop();
  await daemon.launch();
  expect(ok('storage volume file pull remote old/note -')).toBe('later');
});
