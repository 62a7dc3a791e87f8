import { invalid } from '@incus/base/fault.js';
import type { EvacuationStep } from '@incus/scheduler/evacuation.js';
import type { AskedStep } from '../../core/member/internal-calls.js';

/** Steps of a plan, as the member that carries the plan out asks the one that has the instance for them. */

const LIVE_MOVE = 'live-move';
const REFRESH_MOVE = 'refresh-move';
const GROUP_MOVE = 'group-move';
const GROUP_RETURN = 'group-return';

function kindOf(step: EvacuationStep): string {
  if (step.kind !== 'move') return step.kind;
  if (step.group !== undefined) return step.group.isWayBack === true ? GROUP_RETURN : GROUP_MOVE;
  return step.isLive === true ? LIVE_MOVE : step.isRefresh === true ? REFRESH_MOVE : step.kind;
}

export const askedOf = (instance: number, step: EvacuationStep): AskedStep => ({
  instance,
  kind: kindOf(step),
  group: step.kind === 'move' ? step.group?.ids.slice() : undefined,
  grace_ms: step.kind === 'stop' ? step.graceMs : 0,
  to: step.kind === 'move' ? step.to : '',
});

/** @throws Fault `invalid` for a kind that this version does not know */
export function stepOf({ kind, grace_ms: graceMs, to, group: ids = [] }: AskedStep): EvacuationStep {
  if (kind === 'stop') return { kind, graceMs };
  if (kind === 'move') return { kind, to };
  if (kind === LIVE_MOVE) return { kind: 'move', to, isLive: true };
  if (kind === REFRESH_MOVE) return { kind: 'move', to, isRefresh: true };
  if (kind === GROUP_MOVE || kind === GROUP_RETURN) return { kind: 'move', to, group: { ids, isWayBack: kind === GROUP_RETURN } };
  if (kind === 'start' || kind === 'stateful-stop') return { kind };
  throw invalid(`Unknown step ${JSON.stringify(kind)}`);
}
