import { ok, type Outcome, type Probes, warning } from '@incus/drivers/host/checks/host-check.js';
import { isLeaseInMemory, readLease } from '@incus/drivers/instance/lease/lease-file.js';
import { memoryOf } from '@incus/drivers/instance/lease/lease-memory.js';
import type { Paths } from '../../core/config/settings.js';

/** A member has a lease while healing is on. */
export const leaseProbes = (paths: Paths): Probes => (readLease(paths.run) === undefined ? {} : { lease: () => probeLease(paths) });

function probeLease({ run, leaseMemory }: Paths): Outcome {
  if (isLeaseInMemory(run)) return ok('The lease is in memory');
  return warning(
    `The lease is on the disk of ${run}. If that disk stalls, the daemon hangs and protected instances are fenced`,
    leaseMemory === undefined
      ? `Mount a tmpfs at ${memoryOf(run)}, also at each boot`
      : `Make sure that ${leaseMemory} is on a tmpfs with free space, and restart the daemon`,
  );
}
