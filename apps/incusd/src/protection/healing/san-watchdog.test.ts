import { afterAll, beforeAll, jest, test } from '@jest/globals';
import { isExempt } from '@incus/db/repositories/cluster/lease-exemptions.repository.js';
import { putLease } from '@incus/db/repositories/cluster/nodes-leases.repository.js';
import { getInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { joinServer } from '../../../../../test/fixtures/replicated-rows.js';
import { until } from '../../../../../test/fixtures/until.js';
import { HealingService } from './healing.service.js';
import { LeaseExemptionsReconciler } from './lease-exemptions.reconciler.js';
import { SpecBuilder } from '../../instances/spec/spec-builder.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  await slice.outcome(await slice.ask('POST', '/1.0/instances', { name: 'db', source: { type: 'none' } }));
  await slice.get(HealingService).stop();
  await slice.becomeMember();
});
afterAll(() => slice.dispose());

test('healing may take an instance on a SAN only while sanlock has a watchdog on its member', async () => {
  const { id, nodeId } = slice.store.readNow((view) => getInstance(view, 'default', 'db'));
  // This member has no driver for the pool.
  jest.spyOn(slice.get(SpecBuilder), 'isLeased').mockReturnValue(true);
  await slice.store.transaction(async (tx) => {
    tx.run(`UPDATE storage_pools SET driver = 'lvmcluster'`);
    joinServer(tx, 'other');
    putLease(tx, nodeId, 60_000);
  });
  const reconciler = slice.get(LeaseExemptionsReconciler);
  for (const hasWatchdog of [false, true]) {
    reconciler.hasWatchdog = async () => hasWatchdog;
    await reconciler.watchdogChecks.now();
    await until(() => slice.store.readNow((view) => isExempt(view, id, nodeId)) !== hasWatchdog, 10_000, 'the exemption');
  }
});
