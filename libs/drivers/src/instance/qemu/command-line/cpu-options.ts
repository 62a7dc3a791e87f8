import { isFalse } from '@incus/api/values/go-text.js';
import type { VmSpec } from '../../spec/instance-spec.js';
import { formatCpuOption, parseCpuOption } from '../hardware/cpu-option.js';
import type { Topology } from '../hardware/cpu-topology.js';
import type { GuestHardware } from '../hardware/guest-hardware.js';
import { hypervFlags } from '../hardware/hyperv.js';
import { device, listed, type Words } from '../options/qemu-options.js';

/** The part of a VM's plan that decides its CPUs. */
export interface CpuPlan {
  readonly spec: VmSpec;
  readonly accelerator: 'kvm' | 'tcg';
  readonly topology: Topology;
  readonly hardware: Pick<GuestHardware, 'isWindows'>;
  /** Defined for a VM that resumes from saved state or a live migration. */
  readonly layout?: object | undefined;
}

/** QEMU's options for the CPUs of a VM. Pure. */
export function cpuWords(plan: CpuPlan): Words {
  const { cpus, maxcpus, sockets, cores, threads, afterGap = [] } = plan.topology;
  return [
    ...['-cpu', cpuOption(plan)],
    // This fills the first places.
    ...listed('-smp', '', { cpus: cpus - afterGap.length, maxcpus, sockets, cores, threads }),
    ...afterGap.flatMap(({ driver, place }, index) => device({ driver, id: `qemu_cpu${index}`, ...place })),
  ];
}

function cpuOption(plan: CpuPlan): string {
  const { spec, accelerator, topology } = plan;
  // On arm64 a guest has no virtualization extensions unless the machine type is given them.
  // A VM that resumes has it in its model, if it booted with it.
  const nesting =
    plan.layout === undefined && isFalse(spec.config['security.nesting']) && spec.architecture === 'x86_64' ? ['svm=off', 'vmx=off'] : [];
  const { model, properties } = parseCpuOption([topology.model ?? bootOption(plan), ...nesting].join(','));
  return formatCpuOption({ model: model === 'host' && accelerator === 'tcg' ? 'max' : model, properties });
}

/** For a VM that boots. It keeps this through every stateful stop and live migration, as `Topology.model`. */
function bootOption(plan: CpuPlan): string {
  const { spec, accelerator, topology } = plan;
  const { baseline = 'host', flags = [] } = spec.cpuModel ?? {};
  // Without it a guest on an AMD host does not see the threads. QEMU does not emulate it.
  const threads = spec.architecture === 'x86_64' && accelerator === 'kvm' && (topology.threads ?? 1) > 1 ? ['topoext'] : [];
  return [baseline, ...threads, ...hypervFlags(plan), ...flags].join(',');
}
