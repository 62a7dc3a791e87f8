import type { QemuObject } from '../guest-agents.js';
import type { GuestHardware } from '../hardware/guest-hardware.js';
import type { PcieAddress } from '../hardware/pcie-ports.js';
import { deviceId, nodeName, shareTag } from '../options/qemu-names.js';
import { chardev, device, listed, type Words } from '../options/qemu-options.js';
import type { ReadyShare } from './shared-directories.js';

/** The id of QEMU's connection to virtiofsd. */
export const shareChardev = nodeName;

/** A directory of the host as a device of the guest, which mounts it by its tag. */
export const shareDevice = (name: string, address: PcieAddress, tag = shareTag(name)): QemuObject => ({
  ...{ driver: 'vhost-user-fs-pci', id: deviceId(name), tag, chardev: shareChardev(name) },
  ...address,
});

export function shareWords({ spec, socket }: ReadyShare, address: PcieAddress, hardware: GuestHardware): Words {
  const { device: name, source, readonly } = spec;
  const [id, tag] = [shareChardev(name), shareTag(name, hardware)];
  if (socket !== undefined) return [...chardev({ backend: 'socket', id, path: socket }), ...device(shareDevice(name, address, tag))];
  return [
    ...listed('-fsdev', 'local', { id, path: source, security_model: 'none', readonly }),
    ...device({ driver: 'virtio-9p-pci', id: deviceId(name), mount_tag: tag, fsdev: id, ...address }),
  ];
}
