import type { RunningVm } from './running-vm.js';

/** What QEMU says of a guest that was stopped, or sent away. */
export const STANDING_STILL: ReadonlySet<string> = new Set(['paused', 'postmigrate', 'finish-migrate']);

/** What QEMU says of itself until the driver lets the guest run. */
export const UNFINISHED: ReadonlySet<string> = new Set(['prelaunch', 'inmigrate']);

/** In the words of QEMU. */
export const statusOf = async ({ monitor }: RunningVm): Promise<string> =>
  (await monitor.run<{ readonly status: string }>('query-status')).status;
