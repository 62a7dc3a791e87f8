import { invalid } from '@incus/base/fault.js';
import { disksOf, wholeDisk } from '../../host/disks/backing-disks.js';
import type { DiskLimits } from '../spec/disk.js';
import type { ContainerSpec } from '../spec/instance-spec.js';
import type { CgroupSetting, LimitHost } from './lxc-limits.js';

/** The I/O limits of a container for each block device of the host, by device number. */
export type DiskThrottles = ReadonlyMap<string, DiskLimits>;

/** The names of the limits in cgroup 1 and 2. */
const KINDS = [
  ['readBytesPerSecond', 'read_bps', 'rbps'],
  ['readsPerSecond', 'read_iops', 'riops'],
  ['writtenBytesPerSecond', 'write_bps', 'wbps'],
  ['writesPerSecond', 'write_iops', 'wiops'],
] as const;

/** As in Incus, disk devices on the same block device share the mean of their limits. */
export async function diskThrottles({ limited }: Pick<ContainerSpec, 'limited'>): Promise<DiskThrottles> {
  const byDisk = new Map<string, DiskLimits[]>();
  for (const one of limited)
    for (const disk of 'path' in one ? await disksOf(one.path) : [await wholeDisk(one.number)])
      byDisk.set(disk, [...(byDisk.get(disk) ?? []), one.limits]);
  return new Map([...byDisk].map(([disk, limits]) => [disk, meanOf(limits)]));
}

function meanOf(limits: readonly DiskLimits[]): DiskLimits {
  const means = KINDS.flatMap(([kind]) => {
    const values = limits.map((one) => one[kind]).filter((value) => value !== undefined);
    return values.length === 0 ? [] : [[kind, Math.trunc(values.reduce((sum, value) => sum + value, 0) / values.length)] as const];
  });
  return Object.fromEntries(means);
}

/** The cgroup writes that change the limits from `before` to `after`. @throws Fault `invalid` if the host cannot limit disks */
export function throttleSettings(before: DiskThrottles, after: DiskThrottles, { cgroups }: LimitHost): CgroupSetting[] {
  const disks = [...new Set([...before.keys(), ...after.keys()])];
  const isLegacy = cgroups.controllers.get('blkio')?.version === 'v1';
  if (disks.length > 0 && !isLegacy && !cgroups.controllers.has('io'))
    throw invalid('Cannot apply disk limits as blkio cgroup controller is missing');
  return disks.flatMap((disk) => {
    const [had, wanted] = [before.get(disk) ?? {}, after.get(disk) ?? {}];
    const changed = KINDS.filter(([kind]) => had[kind] !== wanted[kind]);
    if (isLegacy)
      return changed.map(([kind, file]) => ({
        controller: 'blkio',
        file: `blkio.throttle.${file}_device`,
        value: `${disk} ${wanted[kind] ?? 0}`,
      }));
    const values = changed.map(([kind, , word]) => `${word}=${wanted[kind] ?? 'max'}`);
    return values.length === 0 ? [] : [{ controller: 'io', file: 'io.max', value: `${disk} ${values.join(' ')}` }];
  });
}
