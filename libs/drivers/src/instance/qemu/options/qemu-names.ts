import { createHash } from 'node:crypto';
import type { VmHardware } from '@incus/api/instances/vm-hardware.js';
import type { DiskSpec } from '../../spec/disk.js';

/** What guests see of a disk, as in /dev/disk/by-id/scsi-0QEMU_QEMU_HARDDISK_incus_root. */
const BLOCK_PREFIX = 'incus_';

/** QEMU takes names of nodes of up to 31 characters. */
const NODE_NAME_MAX = 25;

/** QEMU's rule for names, without the letter they begin with: our prefixes have it. */
const WELL_FORMED = /^[A-Za-z0-9._-]+$/;

const encoded = (name: string): string => name.replaceAll('-', '--').replaceAll('/', '-');

/** The name itself if QEMU accepts it; otherwise one derived from it. */
function shortened(name: string, lengthMax: number): string {
  const escaped = encoded(name);
  if (escaped.length <= lengthMax && WELL_FORMED.test(escaped)) return escaped;
  return createHash('sha256').update(escaped).digest('base64url').slice(0, lengthMax);
}

/** The name of a disk's block node, which the guest sees as the disk's id. */
export const nodeName = (device: string): string => `${BLOCK_PREFIX}${shortened(device, NODE_NAME_MAX)}`;

/** Beginnings of names of block nodes, in pairs. */
const PAIRS: Readonly<Record<string, string>> = { incus_: 'other_', other_: 'incus_', qemu_: 'spare_', spare_: 'qemu_' };

/** The second name of a disk's block node, which it gets when the running VM moves to a different pool. */
export const otherNode = (name: string): string => name.replace(/^[a-z]+_/, (start) => PAIRS[start] ?? start);

/** A device's name as part of an id for QEMU. */
export const shortId = (device: string): string => shortened(device, 64);

/** QEMU's id of the guest's device. */
export const deviceId = (device: string): string => `dev-${BLOCK_PREFIX}${shortId(device)}`;

/** Whether a device of QEMU is one of the instance's configuration. */
export const isDeviceId = (id: string): boolean => id.startsWith(`dev-${BLOCK_PREFIX}`);

/** QEMU's id of a NIC's host side. */
export const netdevId = (device: string): string => `${BLOCK_PREFIX}${shortId(device)}`;

/** @param bus Some take shorter serials than others. */
export const serialOf = (device: string, bus: string): string =>
  `${BLOCK_PREFIX}${shortened(device, bus === 'nvme' || bus === 'virtio-blk' || bus === 'sata' ? 14 : 30)}`;

const LXD_PREFIX = 'lxd_';
const SERIAL_MAX = 36;

/** Without a `device_id`, QEMU took this much of the serial. */
const LXD_DEVICE_ID_MAX = 20;

interface Origin {
  readonly origin?: VmHardware | undefined;
}

/** The identifiers of a disk in /dev/disk/by-id, where the guest's former server chose others than {@link serialOf}. */
export function diskIdentity({ device, bus }: Pick<DiskSpec, 'device' | 'bus'>, { origin }: Origin): Readonly<Record<string, string>> {
  if (origin === undefined || origin === 'incus-6.0.6' || origin === 'incus-ts-1') return {};
  const serial = `${origin === 'lxd' ? LXD_PREFIX : BLOCK_PREFIX}${encoded(device)}`.slice(0, SERIAL_MAX);
  return { serial, ...(origin === 'lxd' && bus === 'virtio-scsi' ? { device_id: serial.slice(0, LXD_DEVICE_ID_MAX) } : {}) };
}

/** Longest name of a shared directory that virtiofs takes, in bytes. */
const TAG_BYTES_MAX = 36;
const LXD_TAG_MAX = 31;

/** The mount tag of a shared directory. The agent derives the same tag from the device's name. */
export function shareTag(device: string, { origin }: Origin = {}): string {
  if (origin === 'lxd') return `${LXD_PREFIX}${shortened(device, LXD_TAG_MAX - LXD_PREFIX.length)}`;
  const tag = `${BLOCK_PREFIX}${device}`;
  return Buffer.byteLength(tag) <= TAG_BYTES_MAX ? tag : nodeName(device);
}
