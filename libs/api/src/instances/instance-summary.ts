/** Short forms of instances, for tables with thousands of rows. Incus has nothing like it. */

import type { InstanceHealth } from './instance-state.js';

/** `GET /1.0/x-instances`, with `project` or `all-projects`. With `name`, which may be repeated, only these. */
export interface InstanceSummary {
  name: string;
  project: string;
  /** `container` or `virtual-machine`. */
  type: string;
  /** As in `Instance`. */
  status: string;
  /** Absent unless it runs and has a health check. */
  health?: InstanceHealth['status'];
  /** Of a stopped instance whose last end was a failure, such as `Out of memory`. */
  failure?: string;
  location: string;
  description: string;
  /** `image.description`, or else `image.os` and `image.release`. */
  image: string;
  ephemeral: boolean;
  /** Present if it has a saved state. */
  stateful?: true;
  /** From its own `user.tags`. Absent if it has none. */
  tags?: string[];
  /** Its deadline, RFC 3339. Absent if it has none. */
  expires_at?: string;
  created_at: string;
}

export const GLANCES_MAX = 200;

/**
 * `GET /1.0/x-instance-glances?project=P&name=A&name=B`: what costs more to find out, for the rows on a screen. An instance that
 * does not run, that the caller may not view, or whose member does not answer is left out.
 */
export interface InstanceGlance {
  name: string;
  project: string;
  /** Of global scope, IPv4 first. */
  addresses: string[];
  /** Busy CPUs in the last hour, oldest first, in at most 30 steps. Null where nothing was measured. */
  cpu: (number | null)[];
  /** Bytes in use now. */
  memory: number;
}

/** In the query of any request below an instance: it is refused unless the instance of that name has this `created_at`. */
export const CREATED_AT_PARAMETER = 'x-created-at';
