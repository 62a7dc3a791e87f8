/**
 * Extension `x_cluster_shutdown`.
 *
 * | Route | Does |
 * |---|---|
 * | `POST /1.0/cluster/x-shutdown` with {@link ShutdownPost} | Shuts all members down. It answers with their {@link MemberShutdown}s when the instances have stopped, and continues without its client |
 * | `POST /1.0/cluster/members/NAME/x-mark-off` | Declares that the host of a member is off, until the member returns |
 */

export interface ShutdownPost {
  /** Each member runs its `INCUS_POWEROFF_COMMAND` at the end. */
  power_off: boolean;
}

export interface MemberShutdown {
  member: string;
  /**
   * - `stopped`: it has stopped its instances and updated their copies, except for what `message` names.
   * - `skipped`: it did not answer, or was shutting down already.
   * - `unknown`: it has not reported the end of its shutdown.
   */
  status: 'stopped' | 'skipped' | 'unknown';
  message: string;
}
