import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { exemptInstances, isExempt } from '@incus/db/repositories/cluster/lease-exemptions.repository.js';
import { makeMemoryFolder } from '../../../../../../test/fixtures/memory-folder.js';
import { insertMembers, insertProtected } from '../../../../../../test/fixtures/replicated-fleet.js';
import { insertReplicated } from '../../../../../../test/fixtures/replicated-rows.js';
import { openStore } from '../../../../../../test/fixtures/store.js';
import { GuestLeases } from './guest-leases.js';

test('a copy that is completed while an exemption is being committed can be used at once', async () => {
  const directory = makeMemoryFolder('incus-ts-leases-');
  const store = await openStore(join(directory, 'db.bin'), Date.now());
  try {
    const { id, a } = await store.transaction((tx) => insertReplicated(tx));
    let lock: Promise<void> | undefined;
    const runtime = { exclusiveSoon: (_id: number, _kind: string, work: () => Promise<void>) => (lock = lock?.then(work) ?? work()) };
    const specs = { leaseExempt: new Set(), volumeOf: () => ({ key: 'web' }), isLeased: () => false };
    const leases = new GuestLeases(
      store,
      { id: a } as never,
      runtime as never,
      specs as never,
      { paths: { run: directory } } as never,
      {} as never,
    );
    await Promise.all([leases.exempt(id, () => true), leases.forCommit(id, () => Promise.resolve())]);
    expect([store.readNow((view) => isExempt(view, id, a)), specs.leaseExempt.size]).toEqual([false, 0]);
  } finally {
    await store.close();
    rmSync(directory, { recursive: true, force: true });
  }
});

test('exemptions that are wanted at the same time share a transaction, which skips an instance that is elsewhere', async () => {
  const directory = makeMemoryFolder('incus-ts-leases-');
  const store = await openStore(join(directory, 'db.bin'), Date.now());
  try {
    const { a, b } = await store.transaction(insertMembers);
    const ids: number[] = [];
    for (const [at, from] of [a, a, a, b].entries())
      ids.push(await store.transaction((tx) => insertProtected(tx, { name: `c${at}`, from })));
    const runtime = { exclusiveSoon: (_id: number, _kind: string, work: () => Promise<void>) => work() };
    const specs = { leaseExempt: new Set(), volumeOf: () => ({ key: 'web' }), isLeased: () => false };
    const settings = { paths: { run: directory } };
    const leases = new GuestLeases(store, { id: a } as never, runtime as never, specs as never, settings as never, {} as never);
    const before = store.revision;
    await Promise.all(ids.map((id) => leases.exempt(id, () => true)));
    expect(store.revision - before).toBe(1);
    expect([store.readNow((view) => exemptInstances(view, a)), [...specs.leaseExempt]]).toEqual([ids.slice(0, 3), ids.slice(0, 3)]);
  } finally {
    await store.close();
    rmSync(directory, { recursive: true, force: true });
  }
});
