/**
 * Rolling reboots. Extension `x_cluster_reboot`.
 *
 * | Route | Does |
 * |---|---|
 * | `GET /1.0/x-reboot` | Lists the {@link MemberReboot}s of the running or the last rolling reboot, in their order |
 * | `POST /1.0/x-reboot` with {@link RebootPost} | Begins one. The members carry it out themselves, so it needs no client |
 * | `DELETE /1.0/x-reboot` | Cancels the reboots that have not begun |
 */

/**
 * - `asked`: the member has not confirmed yet that it has a reboot command.
 * - `waiting`: for the members before it, and for a healthy cluster.
 * - `cancelled`: on request, or because a different member has failed.
 */
export type RebootStatus = 'asked' | 'waiting' | 'evacuating' | 'rebooting' | 'restoring' | 'done' | 'failed' | 'cancelled';

export interface MemberReboot {
  member: string;
  status: RebootStatus;
  /** What it waits for, or why it failed. */
  message: string;
}

export interface RebootPost {
  /** In the order of their reboots. Empty: all members, and last the one that got the request. */
  members: string[];
}
