import { expect, jest, test } from '@jest/globals';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { pino } from 'pino';
import { InstanceAclsReconciler } from './instance-acls.reconciler.js';

test('the ACLs of an instance are applied once for each state of the database, and again after a failure', async () => {
  const nic = { type: 'nic', 'security.acls': 'web' };
  const instance = { id: 7, name: 'c1', project: 'default', expandedDevices: { eth0: nic } } as unknown as InstanceRecord;
  const store = { revision: 1, readNow: (): unknown => [instance] };
  const applied: number[] = [];
  let isBroken = false;
  const reconciler = new InstanceAclsReconciler(
    store as never,
    { id: 1 } as never,
    {
      activeIds: () => [instance.id],
      exclusiveSoon: (_id: number, _activity: string, work: () => Promise<void>) => work(),
    } as never,
    {
      refresh: async () => {
        applied.push(store.revision);
        if (isBroken) throw new Error('nft is away');
      },
    } as never,
    { report: () => undefined, resolve: () => undefined } as never,
    pino({ level: 'silent' }),
  );
  // The change itself, and the client that made it.
  await Promise.all([reconciler.reconcile(), reconciler.reconcile()]);
  await reconciler.reconcile();
  expect(applied).toEqual([1]);
  store.revision = 2;
  isBroken = true;
  await reconciler.reconcile();
  isBroken = false;
  await reconciler.reconcile();
  await reconciler.reconcile();
  expect(applied).toEqual([1, 2, 2]);
});

test("the rules follow a change of a bridge's DNS servers, and no other key", () => {
  let hear = (_commit: object): void => undefined;
  const store = { revision: 1, readNow: jest.fn(() => []), watch: (listener: typeof hear) => void (hear = listener) };
  const unused = {} as never;
  const reconciler = new InstanceAclsReconciler(
    store as never,
    unused,
    { activeIds: () => [] } as never,
    unused,
    unused,
    pino({ level: 'silent' }),
  );
  reconciler.start();
  const passesAfter = (key: string): number => {
    store.revision += 1;
    hear({ revision: store.revision, changes: [{ table: 'networks_config', before: undefined, after: { key } }] });
    return store.readNow.mock.calls.length;
  };
  expect([passesAfter('dns.domain'), passesAfter('dns.nameservers')]).toEqual([1, 2]);
  reconciler.stop();
});
