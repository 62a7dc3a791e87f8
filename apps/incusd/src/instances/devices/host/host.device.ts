import { SysTree } from '@incus/drivers/host/resources/sys-tree.js';
import type { DeviceType } from '../device-type.js';
import { DeviceNodes } from './device-nodes.js';
import { passthroughOf } from './host-hardware.js';

/** Hardware of the host. A container gets its device nodes; a VM gets USB or PCI passthrough. */
export const HOST_DEVICE: DeviceType = {
  kinds: {
    container: ['usb', 'gpu-physical', 'unix-char', 'unix-block', 'unix-hotplug'],
    'virtual-machine': ['usb', 'gpu-physical', 'pci', 'gpu-sriov', 'gpu-mdev'],
  },
  handler({ settings: { paths } }) {
    const hardware = new SysTree(paths.hardware);
    const nodes = new DeviceNodes(hardware, paths.devices);
    return {
      renderContainer: async (spec, instance) => ({ ...spec, mounts: [...spec.mounts, ...(await nodes.of(instance, spec.idmap))] }),
      renderVm: async (spec, instance) => ({ ...spec, ...(await passthroughOf(hardware, instance)) }),
    };
  },
};
