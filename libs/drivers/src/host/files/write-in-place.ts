import { getSystemErrorName } from 'node:util';
import { Fault } from '@incus/base/fault.js';
import { libc } from '../libc.js';
import { closeSync, openSync, statfsSync } from '../lanes/blocking.js';
import { constants } from '../lanes/files.js';

/** `f_type` of statfs(2). */
const BTRFS = 0x9123683e;
/** Of ioctl_iflags(2), on 64-bit hosts. */
const FS_IOC_GETFLAGS = 0x80086601;
const FS_IOC_SETFLAGS = 0x40086602;
const FS_NOCOW_FL = 0x00800000;

/**
 * Makes btrfs overwrite the files that are created in a directory from now on in place, as `chattr +C` does. Otherwise each write needs
 * new blocks, and a full disk ends a process that writes to a mapped file with SIGBUS. Does nothing on other file systems.
 * @throws Fault `internal`
 */
export function writeInPlace(directory: string): void {
  if (statfsSync(directory).type !== BTRFS) return;
  const fd = openSync(directory, constants.O_RDONLY | constants.O_DIRECTORY);
  try {
    const flags = new Int32Array(2);
    const errno = libc().ioctlWith(fd, FS_IOC_GETFLAGS, Buffer.from(flags.buffer)) || setFlag(fd, flags);
    if (errno !== 0) throw new Fault('internal', `Failed to turn off copy-on-write for ${directory}: ${getSystemErrorName(-errno)}`);
  } finally {
    closeSync(fd);
  }
}

function setFlag(fd: number, flags: Int32Array): number {
  const [before = 0] = flags;
  flags[0] = before | FS_NOCOW_FL;
  return flags[0] === before ? 0 : libc().ioctlWith(fd, FS_IOC_SETFLAGS, Buffer.from(flags.buffer));
}
