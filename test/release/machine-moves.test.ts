/**
 * Claim: a virtual machine that moves while it runs keeps its memory and its disk, and runs on exactly one member, whichever daemon is
 * killed at whichever step. Method: two members and one small machine, moved to and fro.
 */
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { existsSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import { spawnSync } from 'node:child_process';
import type { TestDaemon } from '../fixtures/daemon.js';
import { machineProcesses, machinesAreUsable } from '../fixtures/machine.js';
import { MachineMembers } from '../fixtures/machine-members.js';
import { openFilesOf } from '../fixtures/open-files.js';
import { describeIf } from '../fixtures/skip.js';
import { SLOW_POLL_MS, until } from '../fixtures/until.js';

jest.setTimeout(600_000);

/** Whether a lane of the daemon has a disk open, as it does while it receives one. */
function receivesDisk({ dir }: TestDaemon): boolean {
  const lanes = spawnSync('pgrep', ['-f', `lane ${dir}/run/`], { encoding: 'utf8' }).stdout.match(/\d+/g) ?? [];
  return lanes.flatMap(openFilesOf).some((path) => path.endsWith('/v1/root.img'));
}

/** What can be seen of a move from outside, in its order, at the target's daemon. */
const STEPS: readonly { readonly what: string; readonly shows: (to: TestDaemon) => boolean }[] = [
  { what: 'its disk is sent', shows: (to) => existsSync(join(to.dir, 'run/v1/moving')) && receivesDisk(to) },
  { what: 'everything has arrived', shows: (to) => !receivesDisk(to) },
  { what: 'it runs there', shows: (to) => !existsSync(join(to.dir, 'run/v1/moving')) },
];

describeIf(machinesAreUsable(), 'needs root and QEMU on x86_64')('a machine moves between members while it runs', () => {
  let members: MachineMembers;
  const machines = (): string[] => [0, 1].flatMap((index) => machineProcesses(members.member(index).dir, 'v1'));

  beforeAll(async () => {
    members = await MachineMembers.start(['-c', 'limits.memory=256MiB']);
  });

  afterAll(() => members.dispose());

  test('with its memory and its disk', () => {
    members.inGuest('sh', '-c', 'echo memory >/run/mark; echo disk >/disk/mark; sync');
    members.member(0).ok(['snapshot', 'create', 'v1', 's0']);
    members.member(0).ok(['move', 'v1', '--target', 'm2']);
    expect(members.location()).toBe('RUNNING,m2');
    expect(members.inGuest('cat', '/run/mark', '/disk/mark')).toBe('memory\ndisk');
    expect([existsSync(members.volume(0)), existsSync(members.volume(1))]).toEqual([false, true]);
    members.member(0).ok(['snapshot', 'delete', 'v1', 's0']);
  });

  test('and a backup brings its memory to the other member', async () => {
    const [from, to] = [members.member(1), members.member(0)];
    const archive = join(from.dir, 'v1.tar');
    from.ok(['snapshot', 'create', 'v1', 'full', '--stateful']);
    from.ok(['export', 'v1', archive, '--compression', 'none', '--quiet']);
    from.ok(['snapshot', 'delete', 'v1', 'full']);
    to.ok(['import', archive, 'v2', '--quiet']);
    try {
      to.ok(['snapshot', 'restore', 'v2', 'full', '--stateful']);
      const mark = (): string => to.incus(['exec', 'v2', '--', 'cat', '/run/mark']).stdout;
      await until(() => mark() === 'memory\n', 30_000, 'the memory of the snapshot', SLOW_POLL_MS);
    } finally {
      to.ok(['delete', '--force', 'v2']);
    }
  });

  test('to another pool of its member and back, also when the daemon is killed on the way', async () => {
    const [member, processes] = [members.member(1), machines()];
    member.ok(['storage', 'create', 'other', 'dir']);
    // The new disk will be larger than QEMU's, as in a pool that rounds sizes up.
    truncateSync(join(members.volume(1), 'root.img'), 202 * 1024 ** 2);
    member.ok(['move', 'v1', '--storage', 'other']);
    expect(member.incus(['config', 'device', 'set', 'v1', 'root', 'size=300MiB']).stderr).toContain('cannot grow');
    expect(members.inGuest('cat', '/run/mark', '/disk/mark')).toBe('memory\ndisk');
    const move = member.incusInBackground(['move', 'v1', '--storage', 'pool']);
    await until(() => existsSync(join(member.dir, 'run/v1/moving')), 60_000, 'the disk to be copied');
    await member.crash();
    await move;
    await member.launch();
    await until(() => !existsSync(join(member.dir, 'run/v1/moving')), 60_000, 'the machine to go on');
    if (!existsSync(members.volume(1))) member.ok(['move', 'v1', '--storage', 'pool']);
    expect(existsSync(join(member.dir, 'storage-pools/other/virtual-machines/v1'))).toBe(false);
    expect(members.inGuest('cat', '/run/mark', '/disk/mark')).toBe('memory\ndisk');
    expect(machines()).toEqual(processes);
  });

  test('when its member is evacuated and restored', () => {
    members.member(0).ok(['cluster', 'evacuate', 'm2', '--force', '--quiet']);
    expect(members.location()).toBe('RUNNING,m1');
    members.member(0).ok(['cluster', 'restore', 'm2', '--force', '--quiet']);
    expect(members.location()).toBe('RUNNING,m2');
    expect(members.inGuest('cat', '/run/mark')).toBe('memory');
  });

  test('or it stays with its memory saved, and continues when the member is restored', async () => {
    members.member(0).ok(['cluster', 'evacuate', 'm2', '--force', '--quiet', '--action', 'stateful-stop']);
    expect(members.location()).toBe('STOPPED,m2');
    members.member(0).ok(['cluster', 'restore', 'm2', '--force', '--quiet']);
    await members.answers();
    expect(members.inGuest('cat', '/run/mark')).toBe('memory');
  });

  test.each(['stop v1 --stateful', 'snapshot create v1 --stateful'])('it runs on when its daemon is killed during: %s', async (command) => {
    const [member, state, processes] = [members.member(1), join(members.volume(1), 'state'), machines()];
    const saving = member.incusInBackground(command.split(' '));
    await until(() => existsSync(state), 60_000, 'the memory to be written', 1);
    await member.crash();
    expect(await saving).not.toBe(0);
    await member.launch();
    await members.answers();
    expect([members.inGuest('cat', '/run/mark'), existsSync(state), machines()]).toEqual(['memory', false, processes]);
    expect(member.ok(['snapshot', 'list', 'v1', '--format', 'csv'])).toBe('');
  });

  test.each(STEPS.flatMap((step) => (['target', 'source'] as const).map((end) => ({ ...step, end }))))(
    'the $end is killed when $what',
    async ({ what, end }) => {
      const from = members.location().endsWith('m1') ? 0 : 1;
      const victim = end === 'source' ? from : 1 - from;
      const note = `${Date.now()}`;
      members.inGuest('sh', '-c', `echo ${note} >/disk/mark; sync`);
      const move = members.member(1 - victim).incusInBackground(['move', 'v1', '--target', `m${2 - from}`]);
      for (const step of STEPS.slice(0, STEPS.findIndex((one) => one.what === what) + 1))
        await until(() => step.shows(members.member(1 - from)), 60_000, step.what);
      await members.member(victim).crash();
      await move;
      await members.member(victim).launch();
      const isSettled = (): boolean => /^RUNNING,m[12]$/.test(members.location()) && machines().length === 1;
      await until(isSettled, 60_000, 'the machine to run on one member');
      await members.answers();
      expect(members.inGuest('cat', '/run/mark', '/disk/mark')).toBe(`memory\n${note}`);
      const at = members.location().endsWith('m1') ? 0 : 1;
      await until(() => !existsSync(members.volume(1 - at)), 30_000, 'the other copy to be removed');
      expect(existsSync(members.volume(at))).toBe(true);
    },
  );
});
