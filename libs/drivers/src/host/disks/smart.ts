import { askDisk, type DiskProbe, type Problem } from './disk-probes.js';

/** The fields of `smartctl --json` that are used. A disk without SMART, or one that sleeps, has no `smart_status`. */
export interface SmartReport {
  readonly devices?: readonly { readonly name: string; readonly type: string }[];
  readonly model_name?: string;
  readonly serial_number?: string;
  readonly smart_status?: { readonly passed: boolean };
  readonly smartctl?: { readonly exit_status?: number; readonly messages?: readonly { readonly string: string }[] };
  readonly smart_support?: { readonly available: boolean; readonly enabled?: boolean };
  readonly temperature?: { readonly current?: number };
  readonly power_on_time?: { readonly hours: number };
  readonly ata_smart_attributes?: { readonly table: readonly AtaAttribute[] };
  readonly nvme_smart_health_information_log?: { readonly media_errors?: number; readonly percentage_used?: number };
  readonly scsi_grown_defect_list?: number;
  readonly scsi_error_counter_log?: Readonly<Record<string, { readonly total_uncorrected_errors?: number }>>;
  readonly scsi_percentage_used_endurance_indicator?: number;
}

interface AtaAttribute {
  readonly name: string;
  readonly value?: number;
  readonly thresh?: number;
  readonly when_failed?: string;
  readonly raw?: { readonly value: number; readonly string?: string };
}

/** Runs smartctl. Undefined if it is not installed. */
export type Smartctl = (args: readonly string[]) => Promise<SmartReport | undefined>;

export const READ_DISK = ['--info', '--health', '--attributes', '--log=error', '--nocheck=standby'] as const;
/** Sectors that the disk has replaced, or cannot read. */
const BAD_SECTORS = ['Reallocated_Sector_Ct', 'Current_Pending_Sector', 'Offline_Uncorrectable'];

/** Bits of the exit status. The first one is also set for a disk that sleeps, and for the volume of a RAID controller. */
const NOT_OPENED = 1 << 1;
const COMMAND_FAILED = 1 << 2;
const DISK_FAILING = 1 << 3;

export const ASLEEP = /Device is in .* mode/;
export const BEHIND_RAID = /'-d (megaraid|cciss|3ware|aacraid)/;
export const UNSUPPORTED = /Unable to detect device type|Unknown USB bridge|No medium/i;

export const smartctl: Smartctl = async (args) => {
  const result = await askDisk(['smartctl', '--json', ...args]);
  if (result === undefined) return undefined;
  if (!result.stdout.trimStart().startsWith('{'))
    throw new Error(`smartctl ended with status ${result.exitCode}: ${(result.stderr || result.stdout).trim().slice(-200)}`);
  const report = JSON.parse(result.stdout) as SmartReport;
  return { ...report, smartctl: { exit_status: result.exitCode, ...report.smartctl } };
};

/** One for each disk of the host. They wake none that sleeps. @throws If the scan fails */
export async function smartProbes(ask = smartctl): Promise<DiskProbe[]> {
  return ((await ask(['--scan']))?.devices ?? []).map(({ name: path, type }) => {
    // The scan calls SATA disks `scsi`. Only the type of a disk behind a RAID controller, such as `megaraid,3`, must be passed on.
    const isTyped = type.includes(',');
    return {
      name: isTyped ? `${path} [${type}]` : path,
      read: async () => problemsOf((await ask([...READ_DISK, ...(isTyped ? ['--device', type] : []), path])) ?? {}),
    };
  });
}

const hasBit = (report: SmartReport, bit: number): boolean => ((report.smartctl?.exit_status ?? 0) & bit) !== 0;

export const isFailing = (report: SmartReport): boolean => report.smart_status?.passed === false || hasBit(report, DISK_FAILING);

export const messagesOf = (report: SmartReport): string => (report.smartctl?.messages ?? []).map(({ string }) => string).join('. ');

/** Why a disk that should have told its health has not. */
export function readFailureOf(report: SmartReport): string | undefined {
  const said = messagesOf(report);
  const isExcused = report.smart_support?.available === false || [ASLEEP, BEHIND_RAID, UNSUPPORTED].some((excuse) => excuse.test(said));
  if (report.smart_status !== undefined || isExcused) return undefined;
  if (hasBit(report, NOT_OPENED)) return said || 'smartctl could not open or identify it';
  return hasBit(report, COMMAND_FAILED) && report.smart_support?.enabled === true ? said || 'a SMART command failed' : undefined;
}

/** Some disks pack further numbers into the value. The text begins with the count. */
const countOf = ({ raw }: AtaAttribute): number => Number(/^\d+\b/.exec(raw?.string ?? '')?.[0] ?? raw?.value ?? 0);

export const isWorrying = (attribute: AtaAttribute): boolean =>
  attribute.when_failed === 'now' || (BAD_SECTORS.includes(attribute.name) && countOf(attribute) > 0);

/** The errors that a disk reports. */
export function signsOf(report: SmartReport): string[] {
  const counted = (what: string, count = 0): string[] => (count > 0 ? [`${what} ${count}`] : []);
  return [
    ...(report.ata_smart_attributes?.table ?? []).filter(isWorrying).map((one) => `${one.name} ${countOf(one)}`),
    ...counted('media errors', report.nvme_smart_health_information_log?.media_errors),
    ...counted('grown defects', report.scsi_grown_defect_list),
    ...Object.entries(report.scsi_error_counter_log ?? {}).flatMap(([kind, log]) =>
      counted(`uncorrected ${kind} errors`, log.total_uncorrected_errors),
    ),
  ];
}

function problemsOf(report: SmartReport): Problem[] | undefined {
  const signs = signsOf(report);
  const isCritical = isFailing(report);
  if (!isCritical && signs.length === 0) {
    const failure = readFailureOf(report);
    if (failure !== undefined) throw new Error(failure);
    return report.smart_status === undefined ? undefined : [];
  }
  const label = [report.model_name, report.serial_number].filter(Boolean).join(', ');
  const verdict = isCritical ? 'fails its SMART health check' : 'reports errors';
  const problem = `${label === '' ? '' : `(${label}) `}${verdict}${signs.length === 0 ? '' : `: ${signs.join(', ')}`}`;
  return [{ problem, isCritical }];
}
