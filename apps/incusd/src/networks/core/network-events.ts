import type { AnnouncedEvent } from '@incus/db/store/store.js';
import type { Caller } from '../../access/caller.js';
import { lifecycleEvent } from '../../events/event-hub.js';

/**
 * A lifecycle event about a network or what belongs to networks: the contract addresses it to a project, and tells what
 * it is about by its link only.
 */
export function networkEvent(
  caller: Caller | undefined,
  options: {
    readonly action: string;
    readonly path: readonly string[];
    readonly project: string;
    readonly context?: Readonly<Record<string, string>>;
  },
): AnnouncedEvent {
  const { action, source, context, requestor } = lifecycleEvent(caller, options).lifecycle;
  const lifecycle = { action, source, ...(context === undefined ? {} : { context }), ...(requestor === undefined ? {} : { requestor }) };
  return { project: options.project, lifecycle };
}
