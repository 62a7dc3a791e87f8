import type { DeviceHandler, DeviceType } from './device-type.js';
import { DISK_DEVICE } from './disk/disk.device.js';
import { HOST_DEVICE } from './host/host.device.js';
import { NIC_DEVICE } from './nic/nic.device.js';
import { PROXY_DEVICE } from './proxy/proxy.device.js';
import { TPM_DEVICE } from './tpm/tpm.device.js';

/** All device types. Their hooks run in this order, so a new type goes last. */
export const DEVICE_TYPES: readonly DeviceType[] = [DISK_DEVICE, HOST_DEVICE, NIC_DEVICE, PROXY_DEVICE, TPM_DEVICE];

/** Hooks in which some types go first. The order decides which of two errors a user sees, and the order of a container's mounts. */
const GO_FIRST: Readonly<Partial<Record<keyof DeviceType | keyof DeviceHandler, readonly DeviceType[]>>> = {
  validate: [DISK_DEVICE, PROXY_DEVICE],
  checkStart: [NIC_DEVICE],
  renderContainer: [HOST_DEVICE],
};

/** All types, in the order in which this hook runs. */
export const typesFor = (hook: keyof typeof GO_FIRST): DeviceType[] => [...new Set([...(GO_FIRST[hook] ?? []), ...DEVICE_TYPES])];
