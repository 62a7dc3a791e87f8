import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import { devicesOfType } from '../../core/device-selectors.js';
import type { DeviceType } from '../device-type.js';

/** An emulated TPM. The QEMU driver runs swtpm for it, and keeps its state in the VM's volume. */
export const TPM_DEVICE: DeviceType = {
  kinds: { container: [], 'virtual-machine': ['tpm'] },
  handler: () => ({ renderVm: withTpms, renderKnown: withTpms }),
};

const withTpms = <Spec extends InstanceSpec>(spec: Spec, { expandedDevices }: InstanceRecord): Spec =>
  spec.type === 'virtual-machine' ? { ...spec, tpms: devicesOfType(expandedDevices, 'tpm').map(([name]) => name) } : spec;
