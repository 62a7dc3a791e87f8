import { basename, dirname, join } from 'node:path';
import { deviceNumber } from '../device-number.js';
import { lstat, readdir, readFile, readlink, realpath, stat } from '../lanes/files.js';

/**
 * Reading of `/sys`, `/proc`, `/dev` and what lies beside them, below a root that tests replace.
 *
 * What cannot be read is undefined, whatever the reason: devices go while they are looked at, attributes refuse where a
 * driver does not have them, containers hide some. A list of hardware with a gap is worth more than none.
 */
export class SysTree {
  /** @param root Empty for the real one. */
  constructor(readonly root = '') {}

  async text(path: string): Promise<string | undefined> {
    const text = await readFile(this.root + path, 'utf8').catch(() => undefined);
    return text?.trim();
  }

  bytes(path: string): Promise<Buffer | undefined> {
    return readFile(this.root + path).catch(() => undefined);
  }

  /** A decimal number, or undefined for anything else. */
  async integer(path: string): Promise<number | undefined> {
    const text = await this.text(path);
    return text !== undefined && /^-?[0-9]+$/.test(text) ? Number(text) : undefined;
  }

  /** Names in a directory, sorted; empty when there is no such directory. */
  async list(path: string): Promise<string[]> {
    const names = await readdir(this.root + path).catch(() => []);
    return names.sort((a, b) => (a < b ? -1 : 1));
  }

  /** Of the entry itself: a dangling link exists. */
  exists(path: string): Promise<boolean> {
    return lstat(this.root + path).then(
      () => true,
      () => false,
    );
  }

  isFolder(path: string): Promise<boolean> {
    return stat(this.root + path).then(
      (found) => found.isDirectory(),
      () => false,
    );
  }

  /** Where a path really leads, without the root. */
  async real(path: string): Promise<string | undefined> {
    const found = await realpath(this.root + path).catch(() => undefined);
    if (found === undefined || this.root === '') return found;
    const root = await realpath(this.root);
    return found.startsWith(root) ? found.slice(root.length) : undefined;
  }

  /** Last part of where a link really leads, such as a driver's name. */
  async target(path: string): Promise<string | undefined> {
    const found = await this.real(path);
    return found === undefined ? undefined : basename(found);
  }

  /** Of the device behind a device file. */
  async deviceNumber(path: string): Promise<{ readonly major: number; readonly minor: number } | undefined> {
    const found = await stat(this.root + path).catch(() => undefined);
    return found?.isCharacterDevice() === true || found?.isBlockDevice() === true ? deviceNumber(found.rdev) : undefined;
  }

  /** What a link says, which need not exist. */
  link(path: string): Promise<string | undefined> {
    return readlink(this.root + path).catch(() => undefined);
  }
}

/** Drops what is undefined, so that fields the contract omits are really absent. */
export function present<T extends object>(fields: { readonly [K in keyof T]: T[K] | undefined }): T {
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined)) as T;
}

/** The contract omits empty text and zero where it says "optional". */
export const nonEmpty = (text: string | undefined): string | undefined => (text === undefined || text === '' ? undefined : text);
export const nonZero = (value: number | undefined): number | undefined => (value === undefined || value === 0 ? undefined : value);

/** The node a device is close to; kernels say -1 where there is only one. */
export async function numaNode(tree: SysTree, devicePath: string): Promise<number> {
  return Math.max(0, (await tree.integer(`${devicePath}/numa_node`)) ?? 0);
}

/** Name and version of the driver bound to a device. Modules without a version of their own have the kernel's. */
export async function driverOf(
  tree: SysTree,
  devicePath: string,
): Promise<{ readonly name: string; readonly version: string } | undefined> {
  const name = await tree.target(`${devicePath}/driver`);
  if (name === undefined) return undefined;
  const version = (await tree.text(`${devicePath}/driver/module/version`)) ?? (await tree.text('/proc/sys/kernel/osrelease'));
  return { name, version: version ?? '' };
}

/** Follows `device` down to the device that is on a bus. */
export async function deviceFolder(tree: SysTree, path: string): Promise<string> {
  let folder = path;
  // Each step goes one bus down; real trees end after two or three.
  for (let depth = 0; depth < 8 && (await tree.isFolder(`${folder}/device`)); depth++) folder = `${folder}/device`;
  return folder;
}

/** Address on the PCI bus, of the device itself or of the virtio transport it sits on. */
export async function pciAddress(tree: SysTree, devicePath: string): Promise<string | undefined> {
  let folder = await tree.real(await deviceFolder(tree, devicePath));
  if (folder === undefined) return undefined;
  let bus = await tree.target(`${folder}/subsystem`);
  if (bus === 'virtio') {
    folder = dirname(folder);
    bus = await tree.target(`${folder}/subsystem`);
  }
  return bus === 'pci' ? basename(folder) : undefined;
}

/** `BUS:DEVICE` of the USB device a device is part of. */
export async function usbAddress(tree: SysTree, devicePath: string): Promise<string | undefined> {
  let path = await tree.real(devicePath);
  if (path === undefined || !path.includes('/usb')) return undefined;
  for (; path !== '' && path !== '/' && path !== '.'; path = dirname(path)) {
    const [bus, device] = await Promise.all([tree.integer(join(path, 'busnum')), tree.integer(join(path, 'devnum'))]);
    if (bus !== undefined && device !== undefined) return `${bus}:${device}`;
  }
  return undefined;
}

/** `0-3,8` as numbers. */
export function parseRanges(text: string): number[] {
  return text.split(',').flatMap((part) => {
    const [low = '', high = low] = part.trim().split('-');
    if (low === '') return [];
    return Array.from({ length: Number(high) - Number(low) + 1 }, (_, index) => Number(low) + index);
  });
}
