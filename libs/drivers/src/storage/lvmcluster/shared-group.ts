import { quote } from '@incus/api/values/go-text.js';
import { Fault } from '@incus/base/fault.js';
import { devicesFileAdvice, MISSING_GROUP } from '../lvm/devices-file.js';
import { runWithin } from '../programs/programs.js';
import { isPresent, realpath } from '../../host/lanes/files.js';

/** A volume group as this host sees it. */
export interface Group {
  readonly name: string;
  readonly isShared: boolean;
  readonly tags: readonly string[];
  /** Device nodes of its physical volumes. */
  readonly devices: readonly string[];
  readonly totalBytes: number;
  readonly freeBytes: number;
}

export const LOCKING_ADVICE =
  'Set use_lvmlockd=1 in /etc/lvm/lvm.conf and a unique host_id in /etc/lvm/lvmlocal.conf, and start sanlock and lvmlockd';
const REPORT_MS = 30_000;

/** Every group on the host's disks. It needs no lock, so it works before a group is started. */
export async function listGroups(): Promise<Group[]> {
  type Row = Record<'vg_name' | 'vg_attr' | 'vg_tags' | 'vg_size' | 'vg_free' | 'pv_name', string>;
  const fields = 'vg_name,vg_attr,vg_tags,vg_size,vg_free,pv_name';
  const options = ['--shared', '--foreign', '--readonly', '--reportformat', 'json', '--units', 'b', '--nosuffix', '-o', fields];
  const answer = await runWithin(REPORT_MS, ['pvs', ...options]);
  if (answer === undefined) throw new Fault('unavailable', 'LVM does not answer. Check the connection to the shared disk');
  if (answer.exitCode !== 0) throw new Fault('internal', `Failed to list volume groups: ${answer.stderr.trim()}`);
  const rows = (JSON.parse(answer.stdout) as { report: { pv: Row[] }[] }).report.flatMap(({ pv }) => pv);
  const groups = new Map<string, Group>();
  for (const row of rows.filter(({ vg_name }) => vg_name !== ''))
    groups.set(row.vg_name, {
      name: row.vg_name,
      isShared: row.vg_attr[5] === 's',
      tags: row.vg_tags.split(','),
      devices: [
        ...(groups.get(row.vg_name)?.devices ?? []),
        ...(row.pv_name.startsWith('/') && (await isPresent(row.pv_name)) ? [await realpath(row.pv_name)] : []),
      ],
      totalBytes: Number(row.vg_size),
      freeBytes: Number(row.vg_free),
    });
  return [...groups.values()];
}

export const findGroup = async (name: string): Promise<Group | undefined> => (await listGroups()).find((group) => group.name === name);

/** @throws Fault `unavailable`: without lvmlockd's locks, two members could write to one volume */
export async function requireSharedGroup(name: string): Promise<Group> {
  const group = await findGroup(name);
  if (group === undefined)
    throw new Fault(
      'unavailable',
      `Volume group ${quote(name)} not found. Check that this server sees the shared disk${await devicesFileAdvice(name)}`,
      MISSING_GROUP,
    );
  if (!group.isShared) throw new Fault('unavailable', notShared(name));
  return group;
}

export const notShared = (name: string): string =>
  `Volume group ${quote(name)} is not shared. Create it with "vgcreate --shared", or use the driver lvm`;

/**
 * Joins the group's lockspace. That takes sanlock 20 s, and minutes after a crash of the host; lvmlockd continues after the limit.
 * The pool never leaves a lockspace: it may hold LVM's global lock, which the host's other shared groups need.
 */
export async function startLocking(name: string, limitMs: number): Promise<void> {
  if (await isLocking(name)) return;
  const answer = await runWithin(limitMs, ['vgchange', '--lockstart', '--', name]);
  if (answer === undefined) throw new Fault('unavailable', `lvmlockd is still starting volume group ${quote(name)}. Retry in a minute`);
  // vgchange also succeeds when the start fails in the background, or when lock_start_list leaves the group out.
  if (answer.exitCode === 0 && (await isLocking(name))) return;
  const cause = answer.exitCode === 0 ? 'see "journalctl -u lvmlockd -u sanlock"' : answer.stderr.trim();
  throw new Fault('unavailable', `Failed to start locking for volume group ${quote(name)}: ${cause}. ${LOCKING_ADVICE}`);
}

/** A report reads a group without its lock if it must, and says so. */
async function isLocking(name: string): Promise<boolean> {
  const answer = await runWithin(REPORT_MS, ['vgs', '--noheadings', '-o', 'vg_name', '--', name]);
  return answer?.exitCode === 0 && (!answer.stderr.includes('without a lock') || answer.stderr.includes('held by other host'));
}
