import { Inject, Injectable } from '@nestjs/common';
import type { WarningKind } from '@incus/api/server/warning-types.js';
import { lackOfApparmor } from '@incus/drivers/host/kernel/apparmor.js';
import { type CgroupLayout, detectCgroups } from '@incus/drivers/host/kernel/cgroup.js';
import { Settings } from '../config/settings.js';
import { Log } from '../log.js';
import { WarningsService } from './warnings.service.js';
import { type ThisMember, ThisMemberOf } from '../member/this-member.js';

/** What the kernel of this host lacks that limits or confinement of instances depend on. */
@Injectable()
export class HostWarnings {
  constructor(
    @Settings private readonly settings: Settings,
    @Inject(WarningsService) private readonly warnings: WarningsService,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Log private readonly log: Log,
  ) {}

  async start(): Promise<void> {
    if (this.settings.fake || this.thisMember.isWitness) return;
    try {
      for (const kind of missingControllers(await detectCgroups())) this.warnings.report({ kind, message: MESSAGES[kind] ?? '' });
    } catch (error) {
      this.log.warn({ err: error }, 'could not read the cgroups of this host');
    }
    const lack = await lackOfApparmor();
    if (lack !== undefined) this.warnings.report({ kind: 'appArmorNotAvailable', message: `${lack.reason}. ${lack.advice}` });
  }
}

/** What cannot be had then, in the words of the limits. */
export const MESSAGES: Partial<Record<WarningKind, string>> = {
  missingBlkio: 'disk I/O limits will be ignored',
  missingBlkioWeight: 'disk priority will be ignored',
  missingCpu: 'CPU time limits will be ignored',
  missingCpuset: 'CPU pinning will be ignored',
  missingCpuacct: 'CPU accounting will not be available',
  missingDevices: 'device access control will not work',
  missingFreezer: 'pausing and resuming will not work',
  missingHugetlb: 'hugepage limits will be ignored',
  missingMemory: 'memory limits will be ignored',
  missingPids: 'process limits will be ignored',
  missingSwap: 'swap limits will be ignored',
};

/** Pure. In version 2 device rules and freezing come with the tree itself, and times with every group. */
export function missingControllers(
  layout: Pick<CgroupLayout, 'controllers' | 'unified' | 'swapAccounting' | 'diskWeights'>,
): WarningKind[] {
  const { controllers } = layout;
  const hasTree = layout.unified !== undefined;
  const found: readonly (readonly [WarningKind, boolean])[] = [
    ['missingBlkio', controllers.has('blkio') || controllers.has('io')],
    ['missingBlkioWeight', layout.diskWeights],
    ['missingCpu', controllers.has('cpu')],
    ['missingCpuset', controllers.has('cpuset')],
    ['missingCpuacct', controllers.has('cpuacct') || controllers.has('cpu')],
    ['missingDevices', controllers.has('devices') || hasTree],
    ['missingFreezer', controllers.has('freezer') || hasTree],
    ['missingHugetlb', controllers.has('hugetlb')],
    ['missingMemory', controllers.has('memory')],
    ['missingPids', controllers.has('pids')],
    ['missingSwap', layout.swapAccounting],
  ];
  return found.flatMap(([kind, isThere]) => (isThere ? [] : [kind]));
}
