import type { DiskBurst, DiskLimits, DiskSpec } from '../../spec/disk.js';
import type { QemuObject } from '../guest-agents.js';
import type { PcieAddress, PciePorts } from '../hardware/pcie-ports.js';
import type { ReadyDisk } from './ready-disk.js';
import { deviceId, nodeName, otherNode, serialOf } from '../options/qemu-names.js';
import type { DeviceMatch } from '../../guest-reports.js';

/** The block node with the data of a disk. */
export function diskNode({ spec, path, isBlockDevice, canBypassCache }: ReadyDisk): QemuObject {
  const isDirect = spec.cache === 'none' && canBypassCache;
  return {
    driver: isBlockDevice ? 'host_device' : 'file',
    'node-name': nodeName(spec.device),
    filename: path,
    aio: isDirect ? 'native' : 'threads',
    cache: { direct: isDirect, 'no-flush': spec.cache === 'unsafe' },
    discard: 'unmap',
    locking: spec.isOwn === true ? 'auto' : 'off',
    'read-only': isReadonly(spec),
  };
}

export const IO_THREAD_PREFIX = 'io-';
export const ioThreadId = (device: string): string => `${IO_THREAD_PREFIX}${nodeName(device)}`;

/** Serves a disk outside of QEMU's main loop. Undefined: the disk has none. */
export const ioThread = ({ device, threads }: DiskSpec): QemuObject | undefined =>
  threads === undefined ? undefined : { 'qom-type': 'iothread', id: ioThreadId(device), 'thread-pool-max': threads };

export const isReadonly = ({ readonly, kind }: DiskSpec): boolean => readonly || kind === 'cdrom';

/** Whether the disk has a PCI Express port of its own. */
export const needsPort = ({ bus }: DiskSpec): boolean => bus === 'virtio-blk' || bus === 'nvme';

/** The disk's device in the guest. @param address For disks that {@link needsPort}. A SATA disk gets its port from `SataPorts`. */
export function diskDevice(disk: DiskSpec, bootIndex: number | undefined, address: PcieAddress | undefined): QemuObject {
  const { device, bus, kind, threads, wwn } = disk;
  const id = deviceId(device);
  const common = { id, drive: nodeName(device), ...errorPolicy(disk), ...(bootIndex === undefined ? {} : { bootindex: bootIndex }) };
  const serial = serialOf(device, bus);
  switch (bus) {
    case 'virtio-blk':
      return {
        driver: 'virtio-blk-pci',
        ...common,
        serial,
        ...address,
        ...(threads === undefined ? {} : { iothread: ioThreadId(device) }),
      };
    case 'nvme':
      return { driver: 'nvme', ...common, serial, ...address };
    case 'usb':
      return { driver: 'usb-storage', ...common, serial, bus: 'qemu_usb.0', removable: kind === 'cdrom' };
    case 'sata':
      return { driver: kind === 'cdrom' ? 'ide-cd' : 'ide-hd', ...common, serial };
    case 'virtio-scsi': {
      const driver = kind === 'cdrom' ? 'scsi-cd' : 'scsi-hd';
      return {
        driver,
        ...common,
        serial,
        device_id: nodeName(device),
        bus: 'qemu_scsi.0',
        channel: 0,
        lun: 1,
        ...(wwn === undefined ? {} : { wwn }),
      };
    }
  }
}

/** For QEMU's command of this name; zeros lift the limits. */
export function throttleOf(limits: DiskLimits): QemuObject {
  return {
    bps: 0,
    bps_rd: limits.readBytesPerSecond ?? 0,
    bps_wr: limits.writtenBytesPerSecond ?? 0,
    iops: 0,
    iops_rd: limits.readsPerSecond ?? 0,
    iops_wr: limits.writesPerSecond ?? 0,
    ...burstOf('rd', limits.readBurst),
    ...burstOf('wr', limits.writeBurst),
  };
}

/** QEMU refuses a length without its rate. */
const burstOf = (direction: 'rd' | 'wr', { bytes, operations, seconds }: DiskBurst = { seconds: 1 }): QemuObject => ({
  ...(bytes ? { [`bps_${direction}_max`]: bytes, [`bps_${direction}_max_length`]: seconds } : {}),
  ...(operations ? { [`iops_${direction}_max`]: operations, [`iops_${direction}_max_length`]: seconds } : {}),
});

export const isLimited = (limits: DiskLimits): boolean => Object.values(limits).some((limit) => typeof limit === 'number' && limit > 0);

export const portFor = (ports: PciePorts, disk: DiskSpec): PcieAddress | undefined =>
  needsPort(disk) ? ports.nextFor(disk.device) : undefined;

/**
 * By default QEMU pauses a guest only for ENOSPC, and a used-up quota damages the guest's file system. Disks of the host keep that
 * default: their guest may run a RAID on them. QEMU's nvme has no such option, and passes every error on.
 */
const errorPolicy = (disk: DiskSpec): QemuObject =>
  (disk.isOwn === true || disk.isVolume === true) && !isReadonly(disk) && disk.bus !== 'nvme' ? { werror: 'stop' } : {};

/** @param ids Names of block nodes, and ids or paths of devices, as QEMU reports them. */
export function diskMatch(ids: readonly unknown[]): DeviceMatch {
  const parts = new Set(ids.flatMap((id) => (typeof id === 'string' ? id.split('/') : [])));
  return (device) => [deviceId(device), nodeName(device), otherNode(nodeName(device))].some((name) => parts.has(name));
}
