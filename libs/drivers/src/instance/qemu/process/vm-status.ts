import type { RunningVm } from './running-vm.js';

/** QEMU's states for a guest that is paused or was migrated away. */
export const STANDING_STILL: ReadonlySet<string> = new Set(['paused', 'postmigrate', 'finish-migrate']);

/** QEMU's states before the driver first resumes the guest. */
export const UNFINISHED: ReadonlySet<string> = new Set(['prelaunch', 'inmigrate']);

/** QEMU's run state. */
export const statusOf = async ({ monitor }: RunningVm): Promise<string> =>
  (await monitor.run<{ readonly status: string }>('query-status')).status;
