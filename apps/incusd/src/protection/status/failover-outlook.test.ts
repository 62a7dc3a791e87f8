import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { listServers } from '@incus/db/repositories/cluster/nodes.repository.js';
import { listInstances } from '@incus/db/repositories/instances/instances.repository.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { type FailoverPlans, noFailover } from '../healing/failover-plans.js';
import type { Peers } from '../../core/member/peers.js';
import type { ThisMember } from '../../core/member/this-member.js';
import { FailoverOutlook } from './failover-outlook.js';
import { StartObstacles } from './start-obstacles.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
});
afterAll(() => slice.dispose());

test('only administrators learn whether the target of a failover has a host path', async () => {
  for (const [name, source] of Object.entries({ absent: '/dev/incus-has-no-such-device', present: '/dev/zero' })) {
    const post = { name, source: { type: 'none' }, devices: { d: { type: 'unix-char', source } } };
    expect(await slice.outcome(await slice.ask('POST', '/1.0/instances', post))).toBe('');
  }
  const [node] = slice.store.readNow(listServers);
  const plan = { ...noFailover('none', ''), status: 'automatic', member: node?.name };
  const ids = slice.store.readNow((view) => listInstances(view, 'default')).map(({ id }) => id);
  const plans = { of: async () => new Map(ids.map((id) => [id, plan])) } as unknown as FailoverPlans;
  const member = { id: node?.id, isClustered: true } as ThisMember;
  const outlook = new FailoverOutlook(slice.store, member, {} as Peers, plans, slice.get(StartObstacles));
  expect([...(await outlook.all(true)).values()].map(({ status }) => status)).toEqual(['blocked', 'automatic']);
  const [absent, present] = (await outlook.all(false)).values();
  expect(absent).toEqual(present);
  expect(absent?.reason).toMatch(/^Only administrators/);
});
