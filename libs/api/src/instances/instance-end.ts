/** Why instances stopped, restarted or were deleted. Incus has nothing like it. */

export const ENDS_EXTENSION = 'x_instance_ends';

/** The reasons of this release. Later ones may add more. */
export type EndReason =
  | 'requested'
  | 'exited'
  | 'powered-off'
  | 'rebooted'
  | 'crashed'
  | 'out-of-memory'
  | 'unhealthy'
  | 'restart-abandoned'
  | 'expired'
  | 'run-ended'
  | 'ephemeral'
  | 'discarded'
  | 'update'
  | 'restore'
  | 'move'
  | 'shared-network'
  | 'evacuation'
  | 'fence'
  | 'failover'
  | 'host-shutdown'
  | 'host-failure'
  | 'unknown';

/** What the server stores about one end. */
export interface EndFacts {
  /** When the server noticed it. */
  at: string;
  /** Such as `requested`, `exited` or `out-of-memory`. */
  reason: string;
  /** `stop`, `restart` or `delete`. */
  action: string;
  /** Where the instance was. Empty on a standalone server. */
  location: string;
  /** The client that asked for it. */
  by?: string;
  /** Of the first process. 128 and more: a signal. */
  exit_status?: number;
  /** How many processes the kernel had killed for lack of memory since the start. */
  oom_kills?: number;
  /** The `limits.memory` that caused these kills. Absent if the host had no memory left. */
  memory_limit?: string;
  /** Such as the result of the health check. */
  detail?: string;
  /** Automatic restarts in a row, including the one that follows this end. */
  restarts: number;
}

export interface InstanceEnd extends EndFacts {
  /** Nobody wanted it: a crash, a kill or a lost host. */
  failed: boolean;
  /** A few words for a table, such as `Out of memory`. */
  summary: string;
  message: string;
  /** What to do about a failure. */
  advice?: string;
  command?: string;
  /** The `limits.memory` that `command` sets. */
  raised_limit?: string;
}

/** `GET /1.0/x-instance-ends/{name}`. Without such an instance, it describes the last one of that name that was deleted. */
export interface InstanceEnds {
  deleted: boolean;
  /** The last five, newest first. */
  ends: InstanceEnd[];
  /** The last console output before the newest failure. Absent for a caller who may not read the console. */
  output?: string;
}

/** Empty outside a series of automatic restarts. */
export function restartsText({ action, restarts }: EndFacts): string {
  if (restarts === 0) return '';
  return action === 'restart' ? `automatic restart ${restarts}` : `after ${restarts} automatic restart${restarts === 1 ? '' : 's'}`;
}

export const withRestarts = (text: string, end: EndFacts): string => (end.restarts === 0 ? text : `${text} (${restartsText(end)})`);
