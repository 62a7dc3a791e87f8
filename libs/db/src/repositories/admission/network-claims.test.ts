import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { getInstance, updateInstance } from '../instances/instances.repository.js';
import { getProfile, updateProfile } from '../projects/profiles.repository.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  await slice.outcome(await slice.ask('POST', '/1.0/instances', { name: 'c', source: { type: 'none' } }));
});
afterAll(() => slice.dispose());

const eth1 = { type: 'nic', network: 'gone' };

test('the transaction refuses a new NIC of a profile if its network no longer exists', async () => {
  const update = slice.store.transaction(async (tx) => {
    const profile = getProfile(tx, 'default', 'default');
    await updateProfile(tx, profile.id, { ...profile, devices: { ...profile.devices, eth1 } });
  });
  await expect(update).rejects.toThrow('Failed to load network "gone"');
});

test('the transaction refuses such a NIC of an instance, unless it is restored', async () => {
  const update = (isRestore: boolean): Promise<void> =>
    slice.store.transaction(async (tx) => {
      const instance = getInstance(tx, 'default', 'c');
      await updateInstance(tx, instance.id, 'default', { ...instance, devices: { eth1 }, isRestore });
    });
  await expect(update(false)).rejects.toThrow('Failed to load network "gone"');
  await update(true);
  await update(false);
});
