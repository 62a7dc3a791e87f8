import type { VmSpec } from '../../spec/instance-spec.js';
import type { GuestHardware } from './guest-hardware.js';

/**
 * Hyper-V enlightenments that KVM has had since Linux 5.0. They are named one by one because `hv_passthrough` rules out saved state and
 * live migration.
 */
const ENLIGHTENMENTS = [
  'relaxed',
  'vapic',
  'vpindex',
  'runtime',
  'time',
  'synic',
  'stimer',
  'stimer-direct',
  'tlbflush',
  'ipi',
  'frequencies',
];

interface HypervPlan {
  readonly spec: Pick<VmSpec, 'architecture'>;
  readonly accelerator: 'kvm' | 'tcg';
  readonly hardware: Pick<GuestHardware, 'isWindows'>;
}

/** Flags for `-cpu`. Without KVM, QEMU refuses them. */
export const hypervFlags = ({ spec, accelerator, hardware }: HypervPlan): readonly string[] =>
  hardware.isWindows && accelerator === 'kvm' && spec.architecture === 'x86_64'
    ? [...ENLIGHTENMENTS.map((name) => `hv-${name}=on`), 'hv-spinlocks=0x1fff']
    : [];
