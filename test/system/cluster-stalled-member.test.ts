import { mkdtempSync, rmSync } from 'node:fs';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { HealthReport } from '@incus/api/cluster/health.js';
import type { Instance } from '@incus/api/instances/instance.js';
import { formCluster, threeMembers } from '../fixtures/stalling-cluster.js';
import { SLOW_POLL_MS, until } from '../fixtures/until.js';

/** `test/release/stalled-member-healing.test.ts` has the leases. */

const folder = mkdtempSync('/tmp/incus-ts-stalled-');
const members = threeMembers(folder, ['--fake']);

beforeAll(async () => {
  for (const member of members) await member.mount(`${member.dir}.img`, { hasLeaseInMemory: false });
  await formCluster(members);
}, 300_000);

afterAll(async () => {
  for (const member of members) await member.dispose([]);
  rmSync(folder, { recursive: true });
}, 60_000);

test('the cluster works around a leader whose system disk stalls, names it, and takes it back', async () => {
  const leaderSeenBy = async (member = members[0]): Promise<string | undefined> =>
    (await member.members()).find(({ roles }) => roles.includes('database-leader'))?.server_name;
  const leader = await leaderSeenBy();
  const stalled = members.find(({ name }) => name === leader) ?? members[0];
  const healthy = members.find((member) => member !== stalled) ?? members[1];
  const launch = (name: string, target = ''): Promise<void> =>
    healthy.ask('POST', `/1.0/instances?target=${target}`, { name, source: { type: 'none' }, start: true });
  const list = (): Promise<Instance[]> => healthy.api.get('/1.0/instances?recursion=1');
  const message = async (): Promise<string | undefined> =>
    (await healthy.members()).find((one) => one.server_name === stalled.name)?.message;
  await launch('stuck', stalled.name);
  // The stalled member has the fewest instances, so placement would choose it.
  for (const { name } of members.filter((member) => member !== stalled))
    for (const prefix of ['a', 'b']) await launch(`${prefix}-${name}`, name);

  await stalled.freeze();
  await healthy.ask('POST', '/1.0/profiles', { name: 'during' });
  const [early] = await Promise.all([list(), healthy.ask('PATCH', '/1.0/profiles/default', { config: { 'limits.processes': '100' } })]);
  expect(early).toHaveLength(5);
  await until(async () => (await message()) === 'The system disk does not answer', 30_000, 'the stall to be listed', SLOW_POLL_MS);
  await until(async () => ((await leaderSeenBy(healthy)) ?? stalled.name) !== stalled.name, 30_000, 'a new leader', SLOW_POLL_MS);

  await launch('new');
  await healthy.ask('POST', '/1.0/network-acls', { name: 'acl' });
  await healthy.ask('PUT', '/1.0/network-acls/acl', { ingress: [{ action: 'allow', state: 'enabled' }] });
  expect((await list()).filter(({ status }) => status !== 'Running')).toMatchObject([{ name: 'stuck', status: 'Error' }]);
  await expect(launch('refused', stalled.name)).rejects.toThrow(new RegExp(`${stalled.name}.* system disk`));
  const { findings } = await healthy.api.get<HealthReport>('/1.0/x-health');
  expect(findings.filter(({ check }) => check === 'member')).toMatchObject([
    { member: stalled.name, message: 'The system disk does not answer. Affected instances: "stuck"' },
  ]);

  await stalled.thaw();
  await until(async () => (await message()) === 'Fully operational', 30_000, 'the member to recover', SLOW_POLL_MS);
  await launch('after', stalled.name);
  expect((await list()).filter(({ status }) => status !== 'Running')).toEqual([]);
}, 300_000);
