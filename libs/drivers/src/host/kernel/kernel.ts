import { release } from 'node:os';
import { faultFrom, invalid } from '@incus/base/fault.js';
import { runOk } from '../programs/process.js';
import { existsSync } from '../lanes/blocking.js';

/** Features of the kernel that `GET /1.0` reports, and the release that brought each. None can be compiled out. */
const SINCE: Readonly<Record<string, readonly [number, number]>> = {
  idmapped_mounts: [5, 12],
  netnsid_getifaddrs: [4, 20],
  seccomp_listener: [5, 0],
  seccomp_listener_continue: [5, 5],
  uevent_injection: [4, 18],
  unpriv_binfmt: [6, 7],
  unpriv_fscaps: [4, 14],
};

/** @param kernelRelease As `uname -r` prints it. */
export function kernelFeatures(kernelRelease: string): Record<string, boolean> {
  const match = /^(\d+)\.(\d+)/.exec(kernelRelease);
  const version = match === null ? [0, 0] : [Number(match[1]), Number(match[2])];
  const atLeast = ([major, minor]: readonly [number, number]): boolean =>
    (version[0] ?? 0) > major || (version[0] === major && (version[1] ?? 0) >= minor);
  return Object.fromEntries(Object.entries(SINCE).map(([name, since]) => [name, atLeast(since)]));
}

export const readKernelFeatures = (): Record<string, boolean> => kernelFeatures(release());

/**
 * Loads what is not there yet, by names with commas between them.
 * @throws Fault `invalid` for what is no name; `internal` with modprobe's reason.
 */
export async function loadKernelModules(names: string): Promise<void> {
  for (const name of names.split(',').map((part) => part.trim())) {
    if (name === '') continue;
    if (!/^\w[\w-]*$/.test(name)) throw invalid(`Invalid kernel module "${name}"`);
    // The kernel writes its modules with underscores, whatever they are asked for by.
    if (existsSync(`/sys/module/${name.replaceAll('-', '_')}`)) continue;
    await runOk(['modprobe', '-b', name]).catch((error: unknown) => {
      throw faultFrom(`Failed to load kernel module '${name}'`, error);
    });
  }
}
