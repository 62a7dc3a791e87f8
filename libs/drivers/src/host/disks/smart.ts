import { atOnce } from '@incus/base/at-once.js';
import { findProgram } from '../programs/find-program.js';
import { run } from '../programs/process.js';
import type { DiskFault } from './disk-faults.js';

/** The fields of `smartctl --json` that are used. A disk without SMART, or one that sleeps, has no `smart_status`. */
export interface SmartReport {
  readonly devices?: readonly { readonly name: string; readonly type: string }[];
  readonly model_name?: string;
  readonly serial_number?: string;
  readonly smart_status?: { readonly passed: boolean };
  readonly smartctl?: { readonly messages?: readonly { readonly string: string }[] };
  readonly smart_support?: { readonly available: boolean; readonly enabled?: boolean };
  readonly temperature?: { readonly current?: number };
  readonly power_on_time?: { readonly hours: number };
  readonly ata_smart_attributes?: { readonly table: readonly AtaAttribute[] };
  readonly nvme_smart_health_information_log?: { readonly media_errors?: number; readonly percentage_used?: number };
  readonly scsi_grown_defect_list?: number;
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

export const READ_DISK = ['--info', '--health', '--attributes', '--nocheck=standby'] as const;
const DISKS_AT_ONCE = 8;
/** Sectors that the disk cannot read now. Reallocated ones have lost nothing. */
const UNREADABLE = ['Current_Pending_Sector', 'Offline_Uncorrectable'];

/** Its exit status is a set of bits about the disk, so only the output counts. */
export const smartctl: Smartctl = async (args) =>
  (await findProgram('smartctl')) === undefined
    ? undefined
    : (JSON.parse((await run(['smartctl', '--json', ...args], { timeoutMs: 30_000 })).stdout) as SmartReport);

/** Asks the host's disks for their health, without waking those that sleep. */
export class SmartDisks {
  private known = new Map<string, DiskFault | undefined>();

  constructor(private readonly ask = smartctl) {}

  /** A disk that sleeps keeps its last result. @throws Error if smartctl hangs or prints no JSON */
  async read(): Promise<DiskFault[]> {
    const results = new Map<string, DiskFault | undefined>();
    await atOnce((await this.ask(['--scan']))?.devices ?? [], DISKS_AT_ONCE, async ({ name: path, type }) => {
      // The scan calls SATA disks `scsi`. Only the type of a disk behind a RAID controller, such as `megaraid,3`, must be passed on.
      const [name, typed] = type.includes(',') ? [`${path} [${type}]`, ['--device', type]] : [path, []];
      const report = await this.ask([...READ_DISK, ...typed, path]);
      results.set(name, report?.smart_status === undefined ? this.known.get(name) : faultOf(name, report));
    });
    this.known = results;
    return [...results.values()].flatMap((fault) => fault ?? []).sort((a, b) => a.name.localeCompare(b.name));
  }
}

export const isWorrying = ({ name, when_failed, raw }: AtaAttribute): boolean =>
  when_failed === 'now' || (UNREADABLE.includes(name) && (raw?.value ?? 0) > 0);

/** The errors that a disk reports. */
export function signsOf(report: SmartReport): string[] {
  const mediaErrors = report.nvme_smart_health_information_log?.media_errors ?? 0;
  return [
    ...(report.ata_smart_attributes?.table ?? []).filter(isWorrying).map((one) => `${one.name} ${one.raw?.value ?? ''}`),
    ...(mediaErrors > 0 ? [`media errors ${mediaErrors}`] : []),
  ];
}

function faultOf(name: string, report: SmartReport): DiskFault | undefined {
  const signs = signsOf(report);
  const isCritical = report.smart_status?.passed === false;
  if (!isCritical && signs.length === 0) return undefined;
  const label = [report.model_name, report.serial_number].filter(Boolean).join(', ');
  const verdict = isCritical ? 'fails its SMART health check' : 'reports errors';
  const problem = `${label === '' ? '' : `(${label}) `}${verdict}${signs.length === 0 ? '' : `: ${signs.join(', ')}`}`;
  return { source: 'smart', name, problem, isCritical };
}
