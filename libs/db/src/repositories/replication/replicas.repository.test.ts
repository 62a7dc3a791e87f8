import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { makeMemoryFolder } from '../../../../../test/fixtures/memory-folder.js';
import { openStore } from '../../../../../test/fixtures/store.js';
import { changeReplica, insertReplica, NO_COPY, replicasOn } from './replicas.repository.js';

test('a replica of a newer version is refused by name, and cannot be overwritten', async () => {
  const directory = makeMemoryFolder('incus-ts-replicas-');
  const store = await openStore(join(directory, 'db.bin'));
  try {
    await store.transaction(async (tx) => {
      insertReplica(tx, { instanceId: 1, nodeId: 1, key: '0123456789abcdef', since: '2026-01-01T00:00:00Z' });
      tx.run('UPDATE replicas SET volumes = ?', '{"format":2}');
    });
    const refusal = 'Replica "0123456789abcdef" has version 2 of the format "replica"';
    expect(() => store.readNow((view) => replicasOn(view, 1))).toThrow(refusal);
    await expect(store.transaction(async (tx) => changeReplica(tx, { id: 1, serial: 0 }, NO_COPY))).rejects.toThrow(refusal);
  } finally {
    await store.close();
    rmSync(directory, { recursive: true });
  }
});
