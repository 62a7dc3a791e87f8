/**
 * `GET /1.0/x-protection`, also with `all-projects=true`: the {@link Protection} of each instance, custom volume and bucket. It is a dry
 * run of the failover and of the recovery, with the repositories as they are now. Extension `x_protection`.
 */
import type { Remedy } from '@incus/base/remedy.js';

/** Its own remedy is set if no repository has a backup of it, or should have one. */
export interface Protection extends Remedy {
  type: 'instance' | 'volume' | 'bucket';
  name: string;
  project: string;
  pool: string;
  /** Empty on a single server, and for an object that belongs to no member. */
  location: string;
  failover: FailoverProtection;
  /** For each repository that has a backup of it, or should have one. */
  restores: RestoreProtection[];
}

/**
 * What happens if its member is lost now.
 * - `automatic`: healing starts it on a different member.
 * - `manual`: only `incus replication failover` does.
 * - `blocked`: it is set up for a failover, which would not work.
 * - `none`: it is not set up for one.
 */
export type FailoverStatus = 'automatic' | 'manual' | 'blocked' | 'none';

export interface FailoverProtection extends Remedy {
  status: FailoverStatus;
  /** Where it would go. Empty: nowhere, or any member reaches it. */
  member: string;
  /** The changes of so long a time would be lost. Null without a failover, and for a copy that a wrong clock has dated. */
  loses_seconds: number | null;
  /** Why it is not `automatic`, or what an automatic one leaves undone. */
  reason: string;
  /** Its last real failover to a copy. */
  proven_at: string | null;
}

/** The remedy is that of its worst gap. */
export interface RestoreProtection extends Remedy {
  repository: string;
  /** The instant that a restore would bring back, and the ID of that backup. Null and empty: see `problem`. */
  restorable_to: string | null;
  backup: string;
  problem: string;
  /** The attached volumes of an instance that this backup does not hold, as `POOL/NAME`, and such host paths, unless they are excluded. */
  left_out: string[];
  /** The repository is on the disk of the data, and no other has a recent backup. The loss of that disk loses both. */
  same_disk: boolean;
  overdue: boolean;
  /** The last recovery drill that passed, and the error of the last drill if that failed. */
  proven_at: string | null;
  drill_error: string;
}
