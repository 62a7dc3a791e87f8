import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { isExempt } from '@incus/db/repositories/cluster/lease-exemptions.repository.js';
import { makeMemoryFolder } from '../../../../../../test/fixtures/memory-folder.js';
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
