import { expect, test } from '@jest/globals';
import { throttleSettings } from './disk-throttles.js';
import type { LimitHost } from './lxc-limits.js';

const host = (controller: string, version: 'v1' | 'v2'): LimitHost => ({
  cgroups: { controllers: new Map([[controller, { version, mountPoint: '/' }]]), swapAccounting: false, diskWeights: false },
  memoryBytes: 0,
});
const before = new Map([
  ['8:0', { readBytesPerSecond: 10, readsPerSecond: 5 }],
  ['8:16', { writesPerSecond: 7 }],
]);
const after = new Map([['8:0', { readBytesPerSecond: 20, readsPerSecond: 5 }]]);

test('disk limits are written and removed in the formats of cgroup 1 and 2', () => {
  expect(throttleSettings(before, after, host('blkio', 'v1')).map(({ file, value }) => `${file}: ${value}`)).toEqual([
    'blkio.throttle.read_bps_device: 8:0 20',
    'blkio.throttle.write_iops_device: 8:16 0',
  ]);
  expect(throttleSettings(before, after, host('io', 'v2'))).toEqual([
    { controller: 'io', file: 'io.max', value: '8:0 rbps=20' },
    { controller: 'io', file: 'io.max', value: '8:16 wiops=max' },
  ]);
  expect(throttleSettings(new Map(), new Map(), host('pids', 'v2'))).toEqual([]);
  expect(() => throttleSettings(before, after, host('pids', 'v2'))).toThrow('Cannot apply disk limits');
});
