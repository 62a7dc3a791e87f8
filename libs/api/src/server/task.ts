/**
 * Whole tasks of an administrator. `POST /1.0/x-tasks/NAME` is an operation, and `POST /1.0/x-tasks/NAME/x-plan` says what it would do.
 * A task plans from what is there now, so the same request resumes one that was interrupted.
 */

export const TASKS_EXTENSION = 'x_tasks';

export const EMPTY_POOL_URL = '/1.0/x-tasks/empty-pool';

/** The query's `target` names the member. Afterwards it has nothing left, and the client removes it from the cluster. */
export const RETIRE_MEMBER_URL = '/1.0/x-tasks/retire-member';

export interface EmptyPoolPost {
  readonly pool: string;
  readonly target_pool: string;
}

export interface RetireMemberPost {
  /** The server that is preferred for its replicas, unattached volumes, groups and roles. Empty: the one with the fewest instances. */
  readonly successor: string;
}

export interface TaskPlan {
  /** One sentence for each, in their order. Empty: there is nothing to do. */
  readonly steps: readonly string[];
  /** What the administrator should know first. */
  readonly notes: readonly string[];
  /** Why the task would be refused, each with its remedy. */
  readonly obstacles: readonly string[];
}
