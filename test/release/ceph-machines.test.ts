/**
 * Claim: a VM on Ceph migrates live without a copy of its disks, and a backup reads only the blocks that Ceph reports as changed.
 * Method: two members and one small guest.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readlinkSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, jest, test } from '@jest/globals';
import { CephMembers } from '../fixtures/ceph-members.js';
import { machineFiles } from '../fixtures/machine.js';
import { SLOW_POLL_MS, until } from '../fixtures/until.js';

jest.setTimeout(600_000);

let cluster: CephMembers;
const incus = (words: string, ...more: readonly string[]): string =>
  cluster
    .member(0)
    .daemon.ok([...words.split(' '), ...more], { client: 'ours' })
    .trim();

async function inGuest(script: string): Promise<string> {
  await until(() => cluster.member(0).daemon.incus(['exec', 'v1', '--', 'true']).status === 0, 120_000, 'the agent', SLOW_POLL_MS);
  return incus('exec v1 -- sh -c', script);
}

beforeAll(async () => {
  const { image, agents } = machineFiles();
  process.env['INCUS_AGENT_PATH'] = agents;
  cluster = await CephMembers.start(2);
  incus(`image import ${image} --alias tiny`);
  incus('storage set shared volume.size=200MiB');
  incus('storage volume create shared extra size=8MiB --type=block --target m0');
  incus('init tiny v1 --vm --target m0 -c security.secureboot=false -c migration.stateful=true -c limits.memory=256MiB');
  incus('storage volume attach shared extra v1');
  incus('start v1');
});

afterAll(async () => {
  cluster.member(0).daemon.incus(['stop', '--all', '--force']);
  await cluster.dispose();
});

test('a VM migrates live and back, with its NVRAM in its volume', async () => {
  await inGuest('echo memory >/run/mark; echo disk >/disk/mark; sync');
  for (const at of [1, 0]) {
    incus(`move v1 --target m${at}`);
    expect(await inGuest('cat /run/mark /disk/mark')).toBe('memory\ndisk');
    await until(() => cluster.member(1 - at).clients.devices.length === 0, 10_000, 'the source to unmap its images');
    const volume = join(cluster.member(at).daemon.dir, 'storage-pools/shared/virtual-machines/v1');
    const { pid } = JSON.parse(incus('query /1.0/instances/v1/state')) as { readonly pid: number };
    const open = readdirSync(`/proc/${pid}/fd`).map((name) => `/proc/${pid}/fd/${name}`);
    const stores = open.filter((link) => /VARS/.test(readlinkSync(link))).map((link) => statSync(link).dev);
    expect(stores).toContain(statSync(volume).dev);
  }
  expect(await cluster.ceph.blocklist()).toEqual([]);
});

test('a restarted daemon does not try to release a disk that its running VM has borrowed', async () => {
  const [{ daemon, clients }, holder] = [cluster.member(0), cluster.member(1)];
  holder.daemon.ok('storage volume create shared both size=8MiB security.shared=true --type=block'.split(' '));
  incus('storage volume attach shared both v1');
  expect(holder.clients.devices).toHaveLength(1);
  const { devices } = clients;
  // The second stop waits for the releases that the first start has begun.
  for (let restarts = 0; restarts < 2; restarts++) {
    await daemon.stop();
    await daemon.launch();
  }
  expect(daemon.log).not.toContain('could not release a custom volume');
  expect(clients.devices).toEqual(devices);
  incus('storage volume detach shared both v1');
});

test('backups of a running VM follow its changes by snapshots in Ceph, also after a forced stop', async () => {
  const marks = async (): Promise<number> =>
    (await cluster.ceph.run('rbd', 'snap', 'ls', 'shared/virtual-machine_v1.block')).split('incus-ts-read-').length - 1;
  const [repository, password] = [join(cluster.ceph.folder, 'repository'), join(cluster.ceph.folder, 'password')];
  writeFileSync(password, 'a password');
  incus(`backup repository create offsite ${repository} --password-file ${password}`);
  await inGuest('echo first >/disk/mark; sync');
  incus('backup create offsite v1');
  await inGuest('echo second >/disk/mark; sync');
  incus('backup create offsite v1');
  await inGuest('echo third >/disk/mark; sync');
  incus('stop --force v1');
  incus('backup create offsite v1');
  expect(await marks()).toBe(2);
  // It notes a disk whose changes are not known, and fails for one whose blocks differ.
  const report = incus('backup verify offsite');
  expect(report).toMatch(/source/);
  expect(report).not.toMatch(/Not compared/);
  incus('storage volume detach shared extra v1');
  // A different program keeps a copy of the mount, below which the live migration has left files.
  const stranger = spawn('unshare', ['--mount', '--propagation=private', 'sh', '-c', 'echo; exec cat']);
  try {
    await once(stranger.stdout, 'data');
    incus('delete v1');
  } finally {
    stranger.stdin.end();
    await once(stranger, 'exit');
  }
  incus('backup restore offsite v1 v1');
  incus('start v1');
  expect(await inGuest('cat /disk/mark')).toBe('third');
});

test('no daemon has made a synchronous call on a mounted image', () => {
  expect(cluster.blockingCalls()).toBe('');
});
