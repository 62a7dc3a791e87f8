import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { CUT_NOTICE } from '@incus/drivers/instance/recorded-output.js';
import { DaemonSlice } from '../../../../../test/fixtures/daemon-slice.js';

let slice: DaemonSlice;
beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
  const created = await slice.ask('POST', '/1.0/instances', { name: 'c', source: { type: 'none' }, start: true });
  expect(await slice.outcome(created)).toBe('');
});
afterAll(() => slice.dispose());

test('the operation of a command says so if its recording ends with the notice of a cut', async () => {
  const metadataOf = async (text: string): Promise<object> => {
    const { operation } = await slice.ask('POST', '/1.0/instances/c/exec', { command: ['echo', text], 'record-output': true });
    return (await slice.ok<{ metadata: object }>('GET', `${operation}/wait`)).metadata;
  };
  expect(await metadataOf('short')).toEqual({ return: 0, output: expect.anything() });
  expect(await metadataOf(CUT_NOTICE.slice(0, -1))).toMatchObject({ return: 0, x_output_truncated: true });
  expect(await slice.ok('GET', '/1.0/instances/c/logs/exec-output')).toHaveLength(4);
});
