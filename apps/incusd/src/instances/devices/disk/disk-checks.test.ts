import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { DaemonSlice } from '../../../../../../test/fixtures/daemon-slice.js';

let slice: DaemonSlice;

beforeAll(async () => {
  slice = await DaemonSlice.start();
  await slice.addPool();
});
afterAll(() => slice.dispose());

test.each(['container', 'virtual-machine'])('a %s starts without the source of a disk only if that is not required', async (type) => {
  const launch = async (name: string, options: Record<string, string>): Promise<string> => {
    const devices = {
      root: { type: 'disk', path: '/', pool: 'pool', size: '16MiB' },
      data: { type: 'disk', source: '/nowhere', path: '/mnt', ...options },
    };
    const body = { name: `${type}-${name}`, type, source: { type: 'none' }, devices, start: true };
    const answer = await slice.ask('POST', '/1.0/instances', body);
    return answer.status === 202 ? slice.outcome(answer) : answer.error;
  };
  expect(await launch('plain', {})).toContain('Missing source path "/nowhere"');
  expect(await launch('unrequired', { required: 'false' })).toBe('');
  expect(await launch('optional', { optional: 'true' })).toBe('');
});
