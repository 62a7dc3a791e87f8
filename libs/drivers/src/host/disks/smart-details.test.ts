import { expect, test } from '@jest/globals';
import { ASLEEP_REPORT, ataReport, NVME_REPORT, refusal } from '../../../../../test/fixtures/smart-reports.js';
import { readSmart } from './smart-details.js';

const read = (report: object | undefined) => readSmart('sda', () => Promise.resolve(report));

test('ATA and NVMe disks have their temperature, age and wear', async () => {
  expect(await read(ataReport())).toMatchObject({ status: 'passed', temperature_celsius: 34, power_on_hours: 21_900, wear_percent: 12 });
  expect(await read(NVME_REPORT)).toMatchObject({ status: 'passed', temperature_celsius: 41, power_on_hours: 2222, wear_percent: 3 });
});

test('a SAS disk has its wear and its defects', async () => {
  const report = { smart_status: { passed: true }, scsi_grown_defect_list: 7, scsi_percentage_used_endurance_indicator: 61 };
  expect(await read(report)).toMatchObject({ wear_percent: 61, attributes: [{ name: 'grown_defect_list', raw: '7' }] });
});

test.each([
  [
    'unsupported',
    'RAID controller',
    refusal("Smartctl open device: /dev/sda failed: DELL or MegaRaid controller, please try adding '-d megaraid,N'"),
  ],
  ['warning', 'Current_Pending_Sector 8', ataReport({ pending: 8 })],
  ['failed', 'Reallocated_Sector_Ct 3960', ataReport({ passed: false })],
  ['asleep', 'was not woken', ASLEEP_REPORT],
  ['unsupported', 'has no SMART', refusal('/dev/sda: Unable to detect device type', 1)],
  ['unsupported', 'has no SMART', { smart_support: { available: false } }],
  ['unsupported', 'turned off', { smart_support: { available: true, enabled: false } }],
  ['unknown', 'Permission denied', refusal('Smartctl open device: /dev/sda failed: Permission denied')],
  ['unknown', 'smartmontools', undefined],
])('a disk is %s with "%s"', async (status, message, report) => {
  expect(await read(report)).toMatchObject({ status, message: expect.stringContaining(message) });
});

test('a failure of smartctl is the result of its disk', async () => {
  expect(await readSmart('sda', () => Promise.reject(new Error('timed out')))).toMatchObject({
    status: 'unknown',
    message: 'Could not read SMART: timed out',
  });
});
