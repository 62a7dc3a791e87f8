import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterAll, expect, test } from '@jest/globals';
import { SysTree } from '../resources/sys-tree.js';
import { ASLEEP_REPORT, refusal } from '../../../../../test/fixtures/smart-reports.js';
import { until } from '../../../../../test/fixtures/until.js';
import { arrayFaults, type DiskFault } from './disk-faults.js';
import { smartProbes, type SmartReport } from './smart.js';
import { DiskProbes } from './disk-probes.js';
import { zfsProbes } from './zfs-errors.js';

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
    'sys/block/md3/md/': { array_state: 'inactive', metadata_version: '1.2' },
    'sys/block/md4/md/': { array_state: 'inactive', metadata_version: 'external:imsm' },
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
    '!/dev/md3 is inactive: it was not started, and may lack disks',
  ]);
});

async function check(reports: Record<string, SmartReport | Promise<SmartReport>>, disks = new DiskProbes('smart')): Promise<string[]> {
  const devices = Object.keys(reports).map((name) => ({ name, type: 'scsi' }));
  await disks.run(await smartProbes(async (args) => (args[0] === '--scan' ? { devices } : reports[args.at(-1) ?? ''])));
  return lines(disks.faults);
}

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
  const disks = new DiskProbes('smart');
  const expected = [
    '/dev/nvme0 reports errors: media errors 2',
    '!/dev/sdb (Model, S1) fails its SMART health check: Reallocated_Sector_Ct 900, Current_Pending_Sector 8',
  ];
  expect(await check(reports, disks)).toEqual(expected);
  reports['/dev/sdb'] = {};
  expect(await check(reports, disks)).toEqual(expected);
});

const PASSED = { smart_status: { passed: true } };
const reallocated = (value: number, string: string): SmartReport => ({
  ...PASSED,
  ata_smart_attributes: { table: [{ name: 'Reallocated_Sector_Ct', raw: { value, string } }] },
});

test.each<[string, SmartReport, string[]]>([
  ['cannot be opened', refusal('No such device'), ['sda cannot be checked: No such device']],
  ['cannot be identified', { smartctl: { exit_status: 2 } }, ['sda cannot be checked: smartctl could not open or identify it']],
  ['fails by the exit status alone', { smartctl: { exit_status: 8 } }, ['!sda fails its SMART health check']],
  ['has reallocated sectors', reallocated(24, '24'), ['sda reports errors: Reallocated_Sector_Ct 24']],
  ['has grown defects', { ...PASSED, scsi_grown_defect_list: 7 }, ['sda reports errors: grown defects 7']],
  [
    'has uncorrected errors',
    { ...PASSED, scsi_error_counter_log: { read: { total_uncorrected_errors: 2 } } },
    ['sda reports errors: uncorrected read errors 2'],
  ],
  ['packs other numbers into a count of 0', reallocated(2000 * 2 ** 32, '0 (2000 0)'), []],
  ['sleeps', ASLEEP_REPORT, []],
  ['is the volume of a controller', refusal("DELL or MegaRaid controller, please try adding '-d megaraid,N'"), []],
  ['has no SMART', { smartctl: { exit_status: 4 }, smart_support: { available: false } }, []],
])('a disk that %s', async (_, sda, expected) => {
  expect(await check({ sda })).toEqual(expected);
});

test('a disk that hangs hides neither the others nor its own earlier fault', async () => {
  const disks = new DiskProbes('smart');
  const failing = { smart_status: { passed: false } };
  await check({ sda: failing }, disks);
  let giveUp: (error: Error) => void = () => undefined;
  const checked = check({ sda: new Promise((_, reject) => (giveUp = reject)), sdb: failing }, disks);
  await until(() => disks.faults.length === 2, 20_000, 'the fault of the second disk');
  giveUp(new Error('no answer'));
  expect(await checked).toEqual([
    '!sda fails its SMART health check',
    'sda cannot be checked: no answer',
    '!sdb fails its SMART health check',
  ]);
});

test('errors in ONLINE ZFS pools are found, and a suspended pool is not asked', async () => {
  const status = (checksum: string, errors = 'No known data errors'): string =>
    ` state: ONLINE\nconfig:\n\n\tNAME  STATE  READ WRITE CKSUM\n\tpool  ONLINE  0  0  0\n\t  sda  ONLINE  0  0  ${checksum}\n\nerrors: ${errors}\n`;
  const outputs = new Map([
    ['clean', status('0')],
    ['damaged', status('6', "3 data errors, use '-v' for a list")],
    ['hung', status('1')],
    ['repaired', status('1.2K')],
  ]);
  for (const name of outputs.keys()) {
    const directory = join(root, 'errors/proc/spl/kstat/zfs', name);
    mkdirSync(directory, { recursive: true });
    writeFileSync(join(directory, 'state'), name === 'hung' ? 'SUSPENDED\n' : 'ONLINE\n');
  }
  const zpool = async (argv: readonly string[]) => ({ exitCode: 0, stdout: outputs.get(argv.at(-1) ?? '') ?? '', stderr: '' });
  const pools = new DiskProbes('zfs');
  await pools.run(await zfsProbes(new SysTree(join(root, 'errors')), zpool));
  expect(lines(pools.faults)).toEqual([
    '!damaged has data errors that it could not repair: 3',
    'repaired has counted errors on sda (read 0, write 0, checksum 1.2K)',
  ]);
});
