import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, expect, test } from '@jest/globals';
import { readLease } from '@incus/drivers/instance/lease/lease-file.js';
import { enableHealing, formCluster, type StallingMember, threeMembers } from '../fixtures/stalling-cluster.js';
import { SLOW_POLL_MS, until } from '../fixtures/until.js';

/** The guests are processes under the real fence, in a shared pool on a healthy disk. The lease of m3 is on its system disk. */

const THRESHOLD_S = 20;
const GUESTS = ['kept', 'orphan', 'hung'];
const folder = mkdtempSync('/tmp/incus-ts-stalled-healing-');
const members = threeMembers(folder, ['--fake']);
const [m1, m2, m3] = members;
const ranTwice = new Set<string>();
let watch: NodeJS.Timeout;

const placesOf = (guest: string): StallingMember[] => members.filter((member) => member.initOf(guest) !== undefined);
const wait = (what: string, holds: () => boolean | Promise<boolean>): Promise<void> => until(holds, 30_000, what, SLOW_POLL_MS);

function launch(name: string, on: StallingMember): Promise<void> {
  const devices = { root: { type: 'disk', path: '/', pool: 'shared' } };
  return m1.ask('POST', `/1.0/instances?target=${on.name}`, { name, source: { type: 'none' }, devices, start: true });
}

async function setScheduler(value: string): Promise<void> {
  for (const { server_name: name, roles, groups } of await m1.members())
    if (name !== 'm2') await m1.ask('PUT', `/1.0/cluster/members/${name}`, { roles, groups, config: { 'scheduler.instance': value } });
}

/** Fails as soon as the guest has ended. A daemon that was writing at the freeze hangs, and its deputy renews the lease. */
async function untilLeaseGrows(member: StallingMember, guest: string, seconds: number): Promise<void> {
  const endS = (): number => Number(readLease(join(member.dir, 'run'))?.untilNs) / 1e9;
  const init = member.initOf(guest);
  const wantedS = endS() + seconds;
  await wait('the lease to be renewed', () => endS() > wantedS || member.initOf(guest) === undefined);
  expect(init).toBeDefined();
  expect(member.initOf(guest)).toEqual(init);
}

beforeAll(async () => {
  for (const member of members) await member.mount(`${member.dir}.img`, { hasLeaseInMemory: member !== m3 });
  await formCluster(members);
  const source = join(folder, 'shared');
  mkdirSync(source);
  for (const { name } of members)
    await m1.ask('POST', `/1.0/storage-pools?target=${name}`, { name: 'shared', driver: 'dir', config: { source } });
  await m1.ask('POST', '/1.0/storage-pools', { name: 'shared', driver: 'dir', config: { 'dir.shared': 'true' } });
  await enableHealing(members, THRESHOLD_S);
  await launch('kept', m2);
  watch = setInterval(() => {
    for (const guest of GUESTS) if (placesOf(guest).length > 1) ranTwice.add(guest);
  }, 100);
}, 400_000);

afterEach(async () => {
  for (const member of members) await member.thaw();
  await wait('all members to recover', async () => (await m1.members()).every(({ message }) => message === 'Fully operational'));
  expect([...ranTwice]).toEqual([]);
}, 180_000);

afterAll(async () => {
  clearInterval(watch);
  for (const member of members) await member.dispose(GUESTS);
  rmSync(folder, { recursive: true });
}, 60_000);

test('a guest runs on while the disks of all members stall', async () => {
  for (const member of members) await member.freeze();
  await untilLeaseGrows(m2, 'kept', THRESHOLD_S);
}, 180_000);

test('a guest of a stalled member runs on until a different member can take it', async () => {
  await setScheduler('manual');
  await m2.freeze();
  await m1.ask('POST', '/1.0/profiles', { name: 'during' });
  await untilLeaseGrows(m2, 'kept', 2 * THRESHOLD_S);
  await setScheduler('all');
  await wait('the failover', () => placesOf('kept').some((member) => member !== m2));
}, 400_000);

test('a guest runs on while the disk stalls and the daemon hangs', async () => {
  await launch('orphan', m2);
  await m2.freeze();
  process.kill(m2.daemon.pid, 'SIGSTOP');
  try {
    await untilLeaseGrows(m2, 'orphan', 2 * THRESHOLD_S);
  } finally {
    process.kill(m2.daemon.pid, 'SIGCONT');
  }
}, 400_000);

test('a guest ends before its failover although the disk of the fence is stalled', async () => {
  await launch('hung', m3);
  await m3.freeze();
  await wait('the failover', () => placesOf('hung').some((member) => member !== m3));
  expect(m3.initOf('hung')).toBeUndefined();
}, 400_000);
