import { describe, expect, test } from '@jest/globals';
import type { CgroupController, CgroupVersion } from '../../host/kernel/cgroup.js';
import { ignoredLimits } from './ignored-limits.js';
import { changedSettings, cgroupSettings, type LimitHost } from './lxc-limits.js';

const GiB = 1024 ** 3;

function host(version: CgroupVersion): LimitHost {
  const names = version === 'v1' ? ['memory', 'cpu', 'pids', 'blkio', 'hugetlb'] : ['memory', 'cpu', 'pids', 'io', 'hugetlb'];
  const controllers = new Map(names.map((name): [string, CgroupController] => [name, { version, mountPoint: '/cg' }]));
  return { cgroups: { controllers, swapAccounting: true, diskWeights: true }, memoryBytes: 8 * GiB };
}
const written = (config: Record<string, string>, version: CgroupVersion): string[] =>
  cgroupSettings(config, host(version)).map(({ file, value }) => `${file}=${value}`);

describe('limits as cgroup values', () => {
  test.each<[Record<string, string>, string[], string[]]>([
    [{}, [], []],
    [
      { 'limits.memory': '1GiB' },
      ['memory.limit_in_bytes=1073741824', 'memory.memsw.limit_in_bytes=1073741824', 'memory.soft_limit_in_bytes=966367641'],
      ['memory.swap.max=0', 'memory.max=1073741824'],
    ],
    [
      { 'limits.memory': '25%', 'limits.memory.swap': '1GiB' },
      ['memory.limit_in_bytes=2147483625', 'memory.memsw.limit_in_bytes=3221225449', 'memory.soft_limit_in_bytes=1932735262'],
      ['memory.swap.max=1073741824', 'memory.max=2147483625'],
    ],
    [{ 'limits.memory': '1MiB', 'limits.memory.enforce': 'soft' }, ['memory.soft_limit_in_bytes=1048576'], ['memory.high=1048576']],
    [{ 'limits.memory.swap': 'false' }, ['memory.swappiness=0'], ['memory.swap.max=0']],
    [{ 'limits.memory.swap': '1MiB' }, [], ['memory.swap.max=1048576']],
    [{ 'limits.memory.swap': 'true' }, [], []],
    [
      { 'limits.memory': '1MiB', 'limits.memory.enforce': 'soft', 'limits.memory.swap': 'false' },
      ['memory.soft_limit_in_bytes=1048576', 'memory.swappiness=0'],
      ['memory.swap.max=0', 'memory.high=1048576'],
    ],
    [{ 'limits.memory.swap.priority': '3' }, ['memory.swappiness=67'], []],
    [{ 'limits.cpu.allowance': '50%' }, ['cpu.shares=512'], ['cpu.weight=50']],
    [
      { 'limits.cpu.allowance': '25ms/100ms' },
      ['cpu.cfs_period_us=100000', 'cpu.cfs_quota_us=25000'],
      ['cpu.weight=100', 'cpu.max=25000 100000'],
    ],
    [{ 'limits.cpu.priority': '0' }, ['cpu.shares=1014'], ['cpu.weight=90']],
    [{ 'limits.processes': '500' }, ['pids.max=500'], ['pids.max=500']],
    [{ 'limits.hugepages.2MB': '4MiB' }, ['hugetlb.2MB.limit_in_bytes=4194304'], ['hugetlb.2MB.max=4194304']],
    [{ 'limits.disk.priority': '0' }, ['blkio.weight=10'], ['io.weight=10']],
  ])('%j', (config, v1, v2) => {
    expect(written(config, 'v1')).toEqual(v1);
    expect(written(config, 'v2')).toEqual(v2);
  });

  test('limits without a controller on the host are left out', () => {
    const bare: LimitHost = { cgroups: { controllers: new Map(), swapAccounting: false, diskWeights: false }, memoryBytes: GiB };
    expect(cgroupSettings({ 'limits.memory': '1GiB', 'limits.processes': '5', 'limits.cpu.priority': '1' }, bare)).toEqual([]);
  });
});

test('a disk priority that the kernel cannot give is an error, as in the stock daemon', () => {
  const without: LimitHost = { ...host('v1'), cgroups: { ...host('v1').cgroups, diskWeights: false } };
  expect(() => cgroupSettings({ 'limits.disk.priority': '5' }, without)).toThrow('Cannot apply limits.disk.priority');
});

describe('live changes', () => {
  const changes = (before: Record<string, string>, after: Record<string, string>, version: CgroupVersion = 'v1'): string[] =>
    changedSettings(before, after, host(version)).map(({ file, value }) => `${file}=${value}`);

  test('a change of unrelated keys writes nothing', () => {
    expect(changes({ 'limits.memory': '1GiB', 'user.a': '1' }, { 'limits.memory': '1024MiB' })).toEqual([]);
  });

  test('memory limits are lifted before they are set, so that old and new may be in any order', () => {
    expect(changes({ 'limits.memory': '1GiB' }, { 'limits.memory': '2GiB' })).toEqual([
      'memory.memsw.limit_in_bytes=-1',
      'memory.limit_in_bytes=-1',
      'memory.soft_limit_in_bytes=-1',
      'memory.limit_in_bytes=2147483648',
      'memory.memsw.limit_in_bytes=2147483648',
      'memory.soft_limit_in_bytes=1932735283',
    ]);
  });

  test('with cgroups v2, swap stays forbidden throughout a change of the memory limit', () => {
    const noSwap = { 'limits.memory.swap': 'false' };
    const limited = { ...noSwap, 'limits.memory': '2GiB' };
    expect(changes(limited, { ...noSwap, 'limits.memory': '1GiB' }, 'v2')).toEqual(['memory.swap.max=0', 'memory.max=1073741824']);
    expect(changes(limited, noSwap, 'v2')).toEqual(['memory.max=max', 'memory.swap.max=0']);
    expect(changes(noSwap, {}, 'v2')).toEqual(['memory.swap.max=max']);
  });

  test.each([
    ['limits.memory.swap.priority', '3'],
    ['limits.cpu', '8-9'],
  ])('%s=%s without an effect is reported', (key, value) => {
    const small = { ...host('v2'), onlineCpus: [0, 1] };
    const config = { [key]: value };
    expect(ignoredLimits(config, small)).toEqual([expect.stringContaining(key)]);
    expect(ignoredLimits(config, { ...host('v1'), onlineCpus: [0, 8] })).toEqual([]);
  });

  test('a limit that is taken away is lifted, others stay', () => {
    expect(changes({ 'limits.processes': '5', 'limits.cpu.allowance': '10%' }, { 'limits.cpu.allowance': '10%' })).toEqual([
      'pids.max=max',
    ]);
    expect(changes({ 'limits.cpu.allowance': '10ms/20ms' }, {}, 'v2')).toEqual(['cpu.weight=100', 'cpu.max=max']);
  });
});
