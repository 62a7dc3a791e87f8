import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import type { CgroupLayout, CgroupVersion } from '../../host/kernel/cgroup.js';
import type { NicSpec } from '../spec/nic.js';
import { cgroupUsage, containerTraffic } from './lxc-usage.js';

const dir = mkdtempSync(join(tmpdir(), 'incus-lxc-usage-'));
afterAll(() => rmSync(dir, { recursive: true }));

const V1 = {
  'cpuacct.usage': '2000000000\n',
  'memory.usage_in_bytes': '4096\n',
  'blkio.throttle.io_service_bytes_recursive': '253:0 Read 7\n253:0 Write 9\n8:0 Read 7\n8:0 Write 9\n8:0 Total 16\nTotal 32\n',
};
const V2 = {
  'cpu.stat': 'usage_usec 2000000\nuser_usec 1\n',
  'memory.current': '4096\n',
  'io.stat': '253:0 rbytes=7 wbytes=9 rios=1\n7:0 8:0 rbytes=7 wbytes=9 rios=1 wios=1 dbytes=5\n',
};

test.each([
  ['v1', ['cpuacct', 'memory', 'blkio'], V1],
  ['v2', ['memory', 'io'], V2],
] as const)('cgroup %s gives CPU time, memory, and the bytes of physical disks', (version: CgroupVersion, names, files) => {
  for (const [name, text] of Object.entries(files)) writeFileSync(join(dir, name), text);
  const controllers = new Map(names.map((name) => [name, { version, mountPoint: dir }]));
  const groups = { legacy: new Map(names.map((name) => [name, dir])), unified: dir };
  expect(cgroupUsage({ controllers } as unknown as CgroupLayout, groups, { isDisk: (number) => number === '8:0' })).toEqual({
    cpuSeconds: expect.closeTo(2),
    memoryBytes: 4096,
    readBytes: new Map([['8:0', 7]]),
    writtenBytes: new Map([['8:0', 9]]),
  });
});

test('a NIC without a host side is read inside, and one that has gone is left out', () => {
  const nics = [
    { kind: 'macvlan', name: 'lo', hostName: '' },
    { kind: 'bridged', name: 'eth1', hostName: 'veth-gone' },
  ] as NicSpec[];
  expect([...containerTraffic(process.pid, nics).sentBytes.keys()]).toEqual(['lo']);
});
