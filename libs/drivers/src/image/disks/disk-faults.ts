import { type Fault, invalid } from '@incus/base/fault.js';

/** @param evidence What shows it. */
export const cutShort = (evidence: string): Fault => invalid(`The disk file is cut short: ${evidence}. Download or copy it again`);

export const damagedDisk = (what: string): Fault => invalid(`The disk file is damaged: ${what}`);

/** `qemu-img` would read the other file from this host. */
export const needsOtherFile = (): Fault =>
  invalid('The disk of the image refers to another file. Make one file of them first: qemu-img convert -O qcow2 FILE disk.qcow2');

/** @param said By `qemu-img`, which could not read the disk. */
export const unreadable = (said: string): Fault =>
  invalid(`The disk file is cut short or damaged: ${said.replaceAll('\n', '; ')}. Download or export it again`);
