import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import type { MeasuredInstance } from '../capabilities/measuring.js';
import { figuresOf } from './lxc-figures.js';
import { FilesystemFigures } from './filesystem-figures.js';

const host = {
  devices: new Map([
    ['8:0', 'sda'],
    ['259:0', 'nvme0n1'],
    ['7:1', 'loop1'],
  ]),
  memoryBytes: 1000,
  cpus: 4,
};
const from =
  (files: Record<string, string>) =>
  (file: string): string | undefined =>
    files[file];
const eth0 = {
  ...{ flags: 3, mtu: 1500, peer: 2, hwaddr: '', addresses: [] },
  received: [1, 2, 3, 4] as [number, number, number, number],
  sent: [5, 6, 7, 8] as [number, number, number, number],
};

test('metrics are read from cgroup 1 files', () => {
  const files = {
    'cpuacct.usage_all': 'cpu user system\n0 1000000000 500000000\n1 0 0\n2 17',
    'cpuset.effective_cpus': '0-1',
    'memory.stat': 'cache 1\nrss 1\ntotal_cache 100\ntotal_rss 20\ntotal_active_anon 3\ntotal_active_file 4\ntotal_inactive_file 5\n',
    'memory.usage_in_bytes': '200',
    'memory.limit_in_bytes': '500',
    'memory.memsw.usage_in_bytes': '230',
    'memory.oom_control': 'oom_kill_disable 0\nunder_oom 0\noom_kill 2',
    'blkio.throttle.io_service_bytes_recursive': '8:0 Read 10\n8:0 Write 20\n8:0 Sync 30\n7:1 Read 99\nTotal 30',
    'blkio.throttle.io_serviced_recursive': '8:0 Read 1\n8:0 Write 2',
    'pids.current': '7',
  };
  expect(figuresOf(from(files), { eth0 }, host)).toEqual({
    cpus: 2,
    cpuSeconds: [
      { cpu: '0', mode: 'system', seconds: 0.5 },
      { cpu: '0', mode: 'user', seconds: 1 },
      { cpu: '1', mode: 'system', seconds: 0 },
      { cpu: '1', mode: 'user', seconds: 0 },
    ],
    memoryBytes: {
      ...{ Cached: 100, RSS: 20, Active_anon: 3, Active_file: 4, Inactive_file: 5, Active: 7, Inactive: 5 },
      ...{ MemTotal: 500, MemFree: 300, MemAvailable: 400, Swap: 30 },
    },
    oomKills: 2,
    disks: [{ device: 'sda', readBytes: 10, reads: 1, writtenBytes: 20, writes: 2 }],
    networks: [
      {
        ...{ device: 'eth0', receivedBytes: 1, receivedPackets: 2, receivedErrors: 3, receivedDropped: 4 },
        ...{ sentBytes: 5, sentPackets: 6, sentErrors: 7, sentDropped: 8 },
      },
    ],
    processes: 7,
  });
});

test('metrics are read from cgroup 2 files', () => {
  const files = {
    'cpu.stat': 'usage_usec 3000000\nuser_usec 2000000\nsystem_usec 1000000',
    'memory.stat': 'anon 9\nfile 100\nshmem 2\nfile_mapped 3\nactive_anon 4\ninactive_anon 5\nslab_reclaimable 30\nslab_unreclaimable 7\n',
    'memory.current': '200',
    'memory.max': 'max',
    'memory.events': 'low 0\noom 1\noom_kill 3\noom_group_kill 0',
    'io.stat': '259:0 rbytes=10 wbytes=20 rios=1 wios=2 dbytes=0 dios=0\n7:1 rbytes=5 wbytes=5 rios=5 wios=5\n1:9 8:0 rbytes=7 rios=1',
  };
  const figures = figuresOf(from(files), {}, host);
  expect(figures).toMatchObject({
    cpus: 4,
    cpuSeconds: [
      { cpu: '0', mode: 'system', seconds: 1 },
      { cpu: '0', mode: 'user', seconds: 2 },
    ],
    memoryBytes: { Cached: 100, Shmem: 2, Mapped: 3, Active_anon: 4, Inactive: 5, MemTotal: 1000, MemAvailable: 930 },
    oomKills: 3,
  });
  expect(figures.disks).toEqual([
    { device: 'nvme0n1', readBytes: 10, reads: 1, writtenBytes: 20, writes: 2 },
    { device: 'sda', readBytes: 7, reads: 1, writtenBytes: 0, writes: 0 },
  ]);
});

test('file systems are reported by mount point, except a root that only shares its pool', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'incus-ts-figures-'));
  try {
    const of = (filesystems: MeasuredInstance['filesystems']): Promise<readonly object[]> =>
      new FilesystemFigures().of({ filesystems }).then((found) => found.filesystems);
    expect(await of([{ source: folder, mountpoint: '/' }])).toEqual([]);
    expect(await of([{ source: join(folder, 'gone'), mountpoint: '/data' }])).toEqual([]);
    expect(await of([{ source: '/proc', mountpoint: '/data' }])).toMatchObject([{ type: 'proc', mountpoint: '/data' }]);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
});
