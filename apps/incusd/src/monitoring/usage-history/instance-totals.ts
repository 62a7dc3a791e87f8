import { totalmem } from 'node:os';
import type { UsageHistory } from '@incus/api/host/usage.js';
import { cpuCount, parseCpuLimit, parseCpuShare, parseMemoryLimit } from '@incus/api/instances/instance-limits.js';
import { parseByteSize } from '@incus/api/values/units.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { INSTANCE_TYPES } from '@incus/drivers/instance/instance-types.js';
import { DEFAULT_MEMORY } from '@incus/drivers/instance/qemu/hardware/vm-memory.js';
import { rootDisk } from '../../instances/core/device-selectors.js';

/** The limits of an instance. @param isHere Only its own member knows what a percentage of the host's memory is. */
export function totalsOf(
  instance: Pick<InstanceRecord, 'type' | 'expandedConfig' | 'expandedDevices'>,
  isHere: boolean,
): UsageHistory['totals'] {
  const { expandedConfig: config } = instance;
  const isVm = !INSTANCE_TYPES[instance.type].sharesKernel;
  const { quotaUs = Number.POSITIVE_INFINITY, periodUs = 1 } = parseCpuShare(isVm ? '' : config['limits.cpu.allowance'], '', 'v2');
  const totals = {
    cpu: Math.min(cpuCount(parseCpuLimit(config['limits.cpu'])) ?? (isVm ? 1 : Number.POSITIVE_INFINITY), quotaUs / periodUs),
    memory: parseMemoryLimit(config['limits.memory'] || (isVm ? DEFAULT_MEMORY : ''), isHere ? totalmem() : 0) ?? 0,
    disk: parseByteSize(rootDisk(instance.expandedDevices)[1]['size'] ?? ''),
  };
  return Object.fromEntries(Object.entries(totals).filter(([, total]) => total > 0 && Number.isFinite(total)));
}
