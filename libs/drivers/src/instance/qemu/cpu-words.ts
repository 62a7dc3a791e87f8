import { isFalse } from '@incus/api/go-text.js';
import type { InstanceSpec } from '../driver.js';
import type { Topology } from './cpu-topology.js';
import type { GuestHardware } from './guest-hardware.js';
import { hypervFlags } from './hyperv.js';
import { listed, type Words } from './qemu-options.js';

/** The part of a VM's plan that decides its CPUs. */
export interface CpuPlan {
  readonly spec: InstanceSpec;
  readonly accelerator: 'kvm' | 'tcg';
  readonly topology: Topology;
  readonly hardware: Pick<GuestHardware, 'isWindows'>;
}

/** QEMU's options for the CPUs of a VM. Pure. */
export function cpuWords(plan: CpuPlan): Words {
  return ['-cpu', cpuOption(plan), ...listed('-smp', '', { ...plan.topology })];
}

function cpuOption(plan: CpuPlan): string {
  const { spec, accelerator } = plan;
  // On arm64 a guest has no virtualization extensions unless the machine type is given them.
  const nesting = isFalse(spec.config['security.nesting']) && spec.architecture === 'x86_64' ? ['svm=off', 'vmx=off'] : [];
  return [accelerator === 'kvm' ? 'host' : 'max', ...nesting, ...hypervFlags(plan)].join(',');
}
