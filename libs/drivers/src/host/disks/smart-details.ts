import type { DiskSmart, SmartAttribute, SmartStatus } from '@incus/api/host/host.js';
import { messageOf } from '@incus/base/fault.js';
import { installAdvice } from '../programs/packages.js';
import {
  ASLEEP,
  BEHIND_RAID,
  isFailing,
  isWorrying,
  messagesOf,
  READ_DISK,
  readFailureOf,
  signsOf,
  smartctl,
  type SmartReport,
  UNSUPPORTED,
} from './smart.js';

/** ATA attributes whose normalized value counts the remaining life of an SSD down from 100. */
const LIFE_LEFT = ['Wear_Leveling_Count', 'Media_Wearout_Indicator', 'SSD_Life_Left', 'Percent_Lifetime_Remain'];

/** Asks one disk, without waking it. A failure is part of the result, so that it does not hide the other disks. */
export async function readSmart(name: string, ask = smartctl): Promise<DiskSmart> {
  try {
    const report = await ask([...READ_DISK, `/dev/${name}`]);
    return report === undefined
      ? detailsOf(name, {}, ['unknown', `smartctl is not installed. ${installAdvice('smartmontools')}`])
      : detailsOf(name, report, verdictOf(report));
  } catch (error) {
    return detailsOf(name, {}, ['unknown', `Could not read SMART: ${messageOf(error)}`]);
  }
}

type Verdict = readonly [SmartStatus, message: string];

function verdictOf(report: SmartReport): Verdict {
  const signs = signsOf(report).join(', ');
  if (isFailing(report)) return ['failed', signs];
  if (signs !== '') return ['warning', signs];
  if (report.smart_status !== undefined) return ['passed', ''];
  const failure = readFailureOf(report);
  if (failure !== undefined) return ['unknown', failure];
  const said = messagesOf(report);
  if (ASLEEP.test(said)) return ['asleep', 'The disk is in standby, and was not woken'];
  if (BEHIND_RAID.test(said))
    return ['unsupported', 'It is a volume of a RAID controller. The health check reads the disks that "smartctl --scan" finds behind it'];
  if (report.smart_support?.enabled === false) return ['unsupported', 'SMART is turned off. Run "smartctl --smart=on" for the disk'];
  return said === '' || UNSUPPORTED.test(said) || report.smart_support?.available === false
    ? ['unsupported', 'The disk has no SMART, or its controller does not pass it on']
    : ['unknown', said];
}

function detailsOf(name: string, report: SmartReport, [status, message]: Verdict): DiskSmart {
  const [table = [], log = {}] = [report.ata_smart_attributes?.table, report.nvme_smart_health_information_log];
  const lifeLeft = table.find((one) => LIFE_LEFT.includes(one.name))?.value;
  const ofAta = table.map(
    (one): SmartAttribute => ({
      ...{ name: one.name, raw: one.raw?.string ?? '', failing: isWorrying(one) },
      ...{ value: one.value ?? null, threshold: one.thresh ?? null },
    }),
  );
  const ofNvme = Object.entries(log).map(
    ([key, raw]): SmartAttribute => ({
      ...{ name: key, raw: String(raw), value: null, threshold: null },
      failing: (key === 'media_errors' || key === 'critical_warning') && raw !== 0,
    }),
  );
  const defects = report.scsi_grown_defect_list;
  const ofScsi =
    defects === undefined ? [] : [{ name: 'grown_defect_list', raw: String(defects), value: null, threshold: null, failing: defects > 0 }];
  return {
    ...{ name, status, message },
    // Virtual SCSI disks report 0.
    temperature_celsius: report.temperature?.current || null,
    power_on_hours: report.power_on_time?.hours ?? null,
    wear_percent:
      log.percentage_used ??
      report.scsi_percentage_used_endurance_indicator ??
      (lifeLeft === undefined ? null : Math.max(0, 100 - lifeLeft)),
    attributes: [...ofAta, ...ofNvme, ...ofScsi],
  };
}
