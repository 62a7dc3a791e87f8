import type { VmSpec } from '../../spec/instance-spec.js';
import { rawArguments } from './raw-options.js';

/** The boot index of each disk and NIC: the highest `boot.priority` comes first. */
export function bootOrder({ config, disks, nics }: Pick<VmSpec, 'config' | 'disks' | 'nics'>): ReadonlyMap<string, number> {
  // QEMU gives index 0 to a kernel that it boots directly.
  const first = rawArguments(config['raw.qemu']).includes('-kernel') ? 1 : 0;
  const candidates = [
    ...disks.map(({ device, bootPriority }) => ({ device, bootPriority })),
    ...nics.map(({ device, bootPriority = 0 }) => ({ device, bootPriority })),
  ];
  return new Map(candidates.toSorted((a, b) => b.bootPriority - a.bootPriority).map(({ device }, index) => [device, first + index]));
}
