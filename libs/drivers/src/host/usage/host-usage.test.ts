import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { HostUsage } from './host-usage.js';

const root = mkdtempSync(join(tmpdir(), 'incus-host-usage-'));
afterAll(() => rmSync(root, { recursive: true }));

function write(path: string, ...lines: readonly string[]): void {
  mkdirSync(dirname(join(root, path)), { recursive: true });
  writeFileSync(join(root, path), `${lines.join('\n')}\n`);
}

const nic = (name: string, received: number, sent: number): string =>
  `${name.padStart(6)}: ${received}   1 0 0 0 0 0 0 ${sent} 1 0 0 0 0 0 0`;

test('a host counts busy CPU time, memory that is not available, and each byte once, at its hardware', () => {
  write('proc/stat', 'cpu  100 20 30 9000 500 4 6 70 50 0', 'cpu0 1 1 1 1 1 1 1 1 1 1');
  write('proc/meminfo', 'MemTotal:  1000 kB', 'MemFree:  100 kB', 'MemAvailable:  600 kB');
  write(
    'proc/diskstats',
    '   8  0 sda 1 0 10 5 1 0 20 5 0 1 1',
    '   8  1 sda1 1 0 10 5 1 0 20 5 0 1 1',
    ' 253  0 dm-0 1 0 10 5 1 0 20 5 0 1 1',
  );
  write('proc/net/dev', 'Inter-|   Receive', ' face |bytes', nic('lo', 9, 9), nic('ib0', 300, 400), nic('eth0', 5, 6), nic('eth0.7', 1, 1));
  write('sys/dev/block/8:0/device/uevent');
  expect(new HostUsage(root).read().sentBytes).toEqual(new Map([['eth0', 6]]));
  write('sys/class/net/ib0/device/uevent');
  expect(new HostUsage(root).read()).toEqual({
    cpuSeconds: 1.6,
    memoryBytes: 400 * 1024,
    readBytes: new Map([['sda', 5120]]),
    writtenBytes: new Map([['sda', 10_240]]),
    receivedBytes: new Map([['ib0', 300]]),
    sentBytes: new Map([['ib0', 400]]),
  });
});
