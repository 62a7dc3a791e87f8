import { expect, test } from '@jest/globals';
import { getInstance } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import type { Caller } from '../../access/caller.js';
import type { ObjectRef } from '../../access/entitlements.js';
import { StoreOf } from '../../store.port.js';
import { mayUseBackup } from './backup-rights.js';
import { instanceSubject, seriesOf } from './subjects.js';

const callerWith = (allows: (object: ObjectRef) => boolean): Caller =>
  ({
    identity: { kind: 'token', roles: { authorizer: { allows: (_: string, object: ObjectRef) => allows(object) } } },
  }) as unknown as Caller;

test('a role on one instance does not reach the backups of an earlier one with its name', async () => {
  const slice = await DaemonSlice.start();
  try {
    await slice.addPool();
    expect(await slice.outcome(await slice.ask('POST', '/1.0/instances', { name: 'db', source: { type: 'none' } }))).toBe('');
    slice.get<Store>(StoreOf.token as never).readNow((view) => {
      const subject = instanceSubject(getInstance(view, 'default', 'db'));
      const backups = [subject.createdAt, '2020-01-01T00:00:00Z'].map((createdAt) => ({
        ...{ ...subject, id: 'a', location: '', created_at: '', size: 0, added: 0 },
        series: seriesOf({ ...subject, createdAt }),
      }));
      const reached = (caller: Caller): boolean[] => backups.map((backup) => mayUseBackup(view, caller, backup));
      expect(reached(callerWith(({ name }) => name === 'db'))).toEqual([true, false]);
      expect(reached(callerWith(({ project }) => project === 'default'))).toEqual([true, true]);
    });
  } finally {
    await slice.dispose();
  }
});
