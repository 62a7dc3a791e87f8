import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { SysTree } from '../resources/sys-tree.js';
import { arrayFaults, type DiskFault } from './disk-faults.js';
import { SmartDisks, type SmartReport } from './smart.js';

const root = mkdtempSync(join(tmpdir(), 'disk-faults-'));
afterAll(() => rmSync(root, { recursive: true }));

const lines = (faults: readonly DiskFault[]): string[] => faults.map((one) => `${one.isCritical ? '!' : ''}${one.name} ${one.problem}`);

test('degraded and failed ZFS pools, btrfs file systems and md arrays are found', async () => {
  const errors = (count: number): string => `write_errs ${count}\nread_errs 0\nflush_errs 0\ncorruption_errs 0\ngeneration_errs 0`;
  const files = {
    'proc/spl/kstat/zfs/': { arcstats: '', 'good/state': 'ONLINE', 'half/state': 'DEGRADED', 'hung/state': 'SUSPENDED' },
    'sys/fs/btrfs/': { 'features/raid56': '0', 'u/devinfo/1/error_stats': errors(0), 'u/devinfo/2/missing': '1' },
    'sys/fs/btrfs/v/': { 'devinfo/1/missing': '0', 'devinfo/1/error_stats': errors(12) },
    'sys/block/md0/md/': { array_state: 'clean', degraded: '0', raid_disks: '2' },
    'sys/block/md1/md/': { array_state: 'active', degraded: '1', raid_disks: '3', sync_action: 'recover' },
    'sys/block/md2/md/': { array_state: 'broken', raid_disks: '2' },
  };
  for (const [directory, texts] of Object.entries(files))
    for (const [name, text] of Object.entries(texts)) {
      mkdirSync(dirname(join(root, directory, name)), { recursive: true });
      writeFileSync(join(root, directory, name), `${text}\n`);
    }
  expect(lines(await arrayFaults(new SysTree(root)))).toEqual([
    'half is DEGRADED',
    '!hung is SUSPENDED',
    'u lacks its device 2',
    'v has counted errors on its device 1: write_errs 12',
    '/dev/md1 lacks 1 of its 3 disks, and is being rebuilt',
    '!/dev/md2 has failed',
  ]);
});

test('SMART failures are found, and stay while the disk sleeps', async () => {
  const attribute = (name: string, value: number, failed = '') => ({ name, when_failed: failed, raw: { value } });
  const reports: Record<string, SmartReport> = {
    '/dev/nvme0': { smart_status: { passed: true }, nvme_smart_health_information_log: { media_errors: 2 } },
    '/dev/sda': { smart_status: { passed: true }, ata_smart_attributes: { table: [attribute('Airflow_Temperature_Cel', 40, 'past')] } },
    '/dev/sdb': {
      ...{ model_name: 'Model', serial_number: 'S1', smart_status: { passed: false } },
      ata_smart_attributes: { table: [attribute('Reallocated_Sector_Ct', 900, 'now'), attribute('Current_Pending_Sector', 8)] },
    },
    '/dev/sdc': {},
  };
  const devices = Object.keys(reports).map((name) => ({ name, type: 'scsi' }));
  const disks = new SmartDisks(async (args) => (args[0] === '--scan' ? { devices } : reports[args.at(-1) ?? '']));
  const expected = [
    '/dev/nvme0 reports errors: media errors 2',
    '!/dev/sdb (Model, S1) fails its SMART health check: Reallocated_Sector_Ct 900, Current_Pending_Sector 8',
  ];
  expect(lines(await disks.read())).toEqual(expected);
  reports['/dev/sdb'] = {};
  expect(lines(await disks.read())).toEqual(expected);
});
