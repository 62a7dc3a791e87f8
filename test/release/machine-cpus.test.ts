/** Two members on one host have the same CPU, so the second one gets a QEMU that lacks two flags. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { MachineMembers } from '../fixtures/machine-members.js';

jest.setTimeout(900_000);

const directory = mkdtempSync(join(tmpdir(), 'incus-ts-older-cpu-'));
let members: MachineMembers;
/** The stock client of 6.0 cannot set the keys of a cluster group. */
const incus = (...words: string[]): string => members.member(0).ok(words, { client: 'ours' }).trim();
const cpuInfo = (field: string): string[] => members.inGuest('grep', `^${field}`, '/proc/cpuinfo').split('\n');

beforeAll(async () => {
  const qemu = execFileSync('sh', ['-c', 'command -v qemu-system-x86_64'], { encoding: 'utf8' }).trim();
  const without = ['aes', 'avx2'].map((flag) => `-global max-x86_64-cpu.${flag}=off`).join(' ');
  writeFileSync(join(directory, 'qemu-system-x86_64'), `#!/bin/sh\nexec ${qemu} "$@" ${without}\n`, { mode: 0o755 });
  const options = ['-c', 'limits.memory=256MiB', '-c', 'limits.cpu=sockets=2', '-c', 'limits.cpu.nodes=0'];
  members = await MachineMembers.start(options, [[], ['env', `PATH=${directory}:${process.env['PATH']}`]]);
});

afterAll(async () => {
  await members.dispose();
  rmSync(directory, { recursive: true });
});

test('a guest has its topology and the flags of both members, and keeps them through migrations and a stateful stop', async () => {
  expect(cpuInfo('physical id').map((line) => line.at(-1))).toEqual(['0', '1']);
  const flags = cpuInfo('flags')[0]?.split(' ');
  expect(['avx', 'avx2', 'aes'].filter((flag) => flags?.includes(flag))).toEqual(['avx']);
  members.inGuest('sh', '-c', 'echo memory >/run/mark');
  // A running VM is not affected.
  incus('cluster', 'group', 'set', 'default', 'instances.vm.cpu.x86_64.baseline=host');
  incus('move', 'v1', '--target', 'm2');
  incus('stop', 'v1', '--stateful');
  incus('start', 'v1');
  await members.answers();
  incus('move', 'v1', '--target', 'm1');
  await members.answers();
  expect(members.inGuest('cat', '/run/mark')).toBe('memory');
  expect(members.member(0).incus(['config', 'set', 'v1', 'limits.cpu=2']).stderr).toContain('Cannot change the CPU topology');
});

test("a VM with its host's CPU is not migrated or restored to a member that lacks flags, and an evacuation restarts it there", async () => {
  const failure = (...words: string[]): string => members.member(0).incus(words).stderr;
  incus('cluster', 'group', 'set', 'default', 'instances.vm.cpu.x86_64.baseline=host');
  incus('restart', 'v1', '--force');
  expect(failure('move', 'v1', '--target', 'm2')).toContain('member "m2" lacks the CPU flags aes, avx2');
  expect(failure('move', 'v1', '--target', '@default')).toContain('m2 lacks the CPU flags aes, avx2');
  expect(members.location()).toBe('RUNNING,m1');
  await members.answers();
  incus('stop', 'v1', '--stateful');
  incus('move', 'v1', '--target', 'm2');
  expect(failure('start', 'v1')).toContain('This server lacks the CPU flags aes, avx2');
  incus('move', 'v1', '--target', 'm1');
  incus('start', 'v1');
  incus('config', 'set', 'v1', 'boot.host_shutdown_timeout=0');
  expect(incus('query', '/1.0/x-plans/evacuation/m1?mode=auto')).toContain('needs a restart: m2 lacks the CPU flags aes, avx2');
  incus('cluster', 'evacuate', 'm1', '--force');
  expect(members.location()).toBe('RUNNING,m2');
});

test('auto stores the flags that all members of the group have', () => {
  const key = 'instances.vm.cpu.x86_64';
  incus('cluster', 'group', 'set', 'default', `${key}.baseline=kvm64`, `${key}.flags=auto`);
  const flags = incus('cluster', 'group', 'get', 'default', `${key}.flags`).split(',');
  expect(['avx', 'avx2', 'aes'].filter((flag) => flags.includes(flag))).toEqual(['avx']);
});
