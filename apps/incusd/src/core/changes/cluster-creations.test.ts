import { expect, jest, test } from '@jest/globals';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';
import { until } from '../../../../../test/fixtures/until.js';
import { PeerReconcilers } from '../member/peer-reconcilers.js';

test.each([
  ['networks', { config: { 'ipv4.address': 'none', 'ipv6.address': 'none' } }],
  ['storage-pools', { driver: 'dir' }],
])('the next start finishes a creation in /1.0/%s that a crash has interrupted', async (collection, post) => {
  const crashed = await DaemonSlice.start();
  await crashed.becomeMember();
  const make = jest.spyOn(PeerReconcilers.prototype, 'make').mockReturnValue(new Promise(() => undefined));
  const answer = crashed.ask('POST', `/1.0/${collection}`, { name: 'half', ...post, x_member_config: { none: {} } }).catch(() => 'closed');
  await until(() => make.mock.calls.length > 0, 5000, 'the call of the other members');
  const statusOn = async (slice: DaemonSlice): Promise<string> =>
    (await slice.ok<{ status: string }>('GET', `/1.0/${collection}/half`)).status;
  expect(await statusOn(crashed)).toBe('Errored');
  await crashed.crash();
  make.mockRestore();
  expect(await answer).toBe('closed');

  const slice = await DaemonSlice.start(crashed.dir);
  try {
    await until(async () => (await statusOn(slice)) === 'Created', 5000, 'the creation to end');
    await until(() => slice.local.journal.list().length === 0, 5000, 'the record to be deleted');
  } finally {
    await slice.dispose();
  }
});
