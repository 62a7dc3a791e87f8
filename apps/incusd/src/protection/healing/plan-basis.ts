/** What a planned failover depends on, beside the database and the state of the members. */
import type { View } from '@incus/db/store/store.js';
import { completeCopies, type ReplicationPlan } from '@incus/db/repositories/replication/replication-plans.js';
import { holdersOf, maxAgeMsOf } from './copy-holders.js';
import type { FailoverGroup } from './failover-groups.js';
import { type ObstacleLookup, type Question, questionAbout } from './target-obstacles.js';

export interface PlanBasis {
  readonly question: Question;
  /** What each member with a replica has answered. */
  readonly answers: readonly { readonly nodeId: number; readonly obstacle: string | undefined }[];
  /** The plan holds from this time on, and until `untilMs`, when a replica becomes older than `replication.max_age`. */
  readonly fromMs: number;
  readonly untilMs: number;
}

/** @param obstacleOn Undefined: no member was asked. */
export function basisOf(
  view: View,
  plan: ReplicationPlan,
  group: FailoverGroup,
  obstacleOn: ObstacleLookup | undefined,
  nowMs: number,
): PlanBasis {
  const { instance } = plan;
  const takenMs = group.flatMap(completeCopies).map(({ takenAt }) => Date.parse(takenAt));
  const maxAgeMs = maxAgeMsOf(view, plan);
  // A time in the future counts as unknown until it is near.
  const hasFutureCopy = takenMs.some((ms) => ms > nowMs);
  return {
    question: questionAbout(instance),
    answers: obstacleOn === undefined ? [] : holdersOf(plan).map(({ id }) => ({ nodeId: id, obstacle: obstacleOn(id, instance.id) })),
    fromMs: nowMs,
    untilMs: hasFutureCopy ? nowMs : Math.min(...takenMs.map((ms) => ms + maxAgeMs).filter((ms) => ms >= nowMs)),
  };
}
