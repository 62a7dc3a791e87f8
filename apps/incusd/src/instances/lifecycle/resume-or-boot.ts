import { quote } from '@incus/api/values/go-text.js';
import { messageOf } from '@incus/base/fault.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Caller } from '../../core/access/caller.js';
import type { Log } from '../../core/log.js';
import { isUnanswered } from '../../core/member/unanswered.js';

/**
 * For the daemon's own start of an instance that has a saved state. A container that does not resume boots instead, because it must not
 * stay down where a restart would have worked.
 * @param log Undefined if a different member starts it, and logs the failure.
 */
export async function resumeOrBoot(
  caller: Caller | undefined,
  instance: InstanceRecord,
  start: (isStateful: boolean) => Promise<void>,
  log?: Log,
): Promise<void> {
  try {
    await start(true);
  } catch (error) {
    if (instance.type !== 'container' || isUnanswered(error)) throw error;
    await start(false);
    caller?.warn?.(`Instance ${quote(instance.name)} has started without its memory. ${messageOf(error)}`);
    log?.warn({ reason: messageOf(error), instance: instance.name }, 'a container has started without its saved memory');
  }
}
