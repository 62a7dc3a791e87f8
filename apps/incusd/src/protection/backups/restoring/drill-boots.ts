/** Starts the copies of a drill in the order of their dependencies, and judges them together. */
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { DescribedBackup } from '@incus/drivers/image/backup/backup-unpack.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { restartPolicyOf } from '@incus/api/instances/restart-policy.js';
import { SERVICE_KEY } from '@incus/api/server/stack.js';
import { faultFrom, publicMessageOf } from '@incus/base/fault.js';
import { isStartProtected } from '../../../instances/core/security-keys.js';
import type { Ending } from './boot-checks.js';

export interface TrialCopy {
  readonly instance: InstanceRecord;
  /** As the backup describes it. */
  readonly original: DescribedBackup;
  /** Its failure fails the drill. Any other service may depend on what a drill cuts off, and says nothing about the data. */
  readonly isDecisive: boolean;
  readonly runsOnce: boolean;
}

/** A service that nothing restarts after a success may be a job. */
function endingOf({ runsOnce, original }: TrialCopy): Ending {
  const { config } = original.config.container;
  if (runsOnce) return 'expected';
  const restarts = isTrue(config['boot.autorestart']) && restartPolicyOf(config)?.onlyOnFailure !== true;
  return SERVICE_KEY in config && !restarts ? 'allowed' : 'failure';
}

/** @returns What was not tested. @throws Fault */
export async function bootCopies(
  copies: readonly TrialCopy[],
  boot: (copy: TrialCopy, ending: Ending) => Promise<void>,
): Promise<string[]> {
  const notes: string[] = [];
  const failed: TrialCopy[] = [];
  for (const copy of copies) {
    if (isStartProtected(copy.instance))
      notes.push(`${copies.length === 1 ? 'It' : copy.original.name} was restored, but not started: it has start protection`);
    else if (copies.length === 1) await boot(copy, endingOf(copy));
    else await boot(copy, endingOf(copy)).catch(() => failed.push(copy));
  }
  // Many files leave it to the restart policy that a service waits for its database.
  for (const copy of failed)
    await boot(copy, endingOf(copy)).catch((error: unknown) => {
      if (copy.isDecisive) throw faultFrom(`Service ${copy.original.name}`, error);
      notes.push(`Service ${copy.original.name}, which has no data, did not work in the drill: ${publicMessageOf(error)}`);
    });
  return notes;
}
