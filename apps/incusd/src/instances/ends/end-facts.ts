import type { EndFacts } from '@incus/api/instances/instance-end.js';
import { certificateNameOf } from '@incus/db/repositories/access/certificates.repository.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { View } from '@incus/db/store/store.js';
import { type Caller, link } from '../../core/access/caller.js';
import type { OwnAction } from '../../core/http/auditor.port.js';
import { type EndCause, isAutomaticRestart, isUnasked } from '../core/end-cause.js';

/** In characters, for the texts whose length others choose. */
const TEXT_MAX = 200;
/** Within this time, a further restart belongs to the same crash loop. */
export const LOOP_MS = 3600_000;

/** Undefined for the daemon itself. */
function clientOf(view: View, caller: Caller | undefined): string | undefined {
  const { username = '', protocol = '' } = caller?.requestor ?? {};
  if (username === '' || protocol === 'cluster') return undefined;
  const name = protocol === 'tls' ? certificateNameOf(view, username) : undefined;
  return `${protocol}/${name || username}`.slice(0, TEXT_MAX);
}

export interface Circumstances extends Pick<EndFacts, 'at' | 'action' | 'location'> {
  readonly previous: EndFacts | undefined;
}

export function endFacts(view: View, cause: EndCause, { previous, ...circumstances }: Circumstances): EndFacts {
  const { reason, exit_status, oom_kills, memory_limit, detail } = cause;
  const by = clientOf(view, cause.caller);
  const isInLoop = previous !== undefined && Date.parse(circumstances.at) - Date.parse(previous.at) < LOOP_MS;
  const earlier = isInLoop && isAutomaticRestart(previous) ? previous.restarts : 0;
  return {
    ...circumstances,
    reason,
    ...(by !== undefined && { by }),
    ...(exit_status !== undefined && { exit_status }),
    ...(oom_kills !== undefined && { oom_kills }),
    ...(memory_limit !== undefined && { memory_limit: memory_limit.slice(0, TEXT_MAX) }),
    ...(detail && { detail: detail.replace(/\p{Cc}/gu, ' ').slice(0, TEXT_MAX) }),
    restarts: earlier + Number(isAutomaticRestart({ reason, action: circumstances.action })),
  };
}

/** Whether the daemon did it by itself, which the audit log shows. A request has its own record. */
export const isOwnAction = (end: EndFacts): boolean =>
  isAutomaticRestart(end) || (!isUnasked(end) && (end.by === undefined || end.reason === 'evacuation'));

export const ownActionOf = ({ project, name }: Pick<InstanceRecord, 'project' | 'name'>, { action, reason }: EndFacts): OwnAction => ({
  method: `AUTO-${action.toUpperCase()}`,
  path: link('default', 'instances', name),
  project,
  objects: [reason],
});
