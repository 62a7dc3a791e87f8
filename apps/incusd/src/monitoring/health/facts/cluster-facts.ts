/** Everything that a health report is computed from. Times are in milliseconds since 1970, by the clock of the member that asks. */
import type { InstanceReplication } from '@incus/api/instances/replication.js';
import type { NodeState } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { WarningRecord } from '@incus/db/repositories/server/warnings.repository.js';
import type { Breach } from '@incus/scheduler/layout.js';
import type { MemberFacts, UnreadInstance } from '../../../core/member/member-facts.js';
import type { RecentProtection } from '../../../protection/status/protection.service.js';
import type { BackupFacts } from './backup-facts.js';
import type { ListenerFacts } from './listener-facts.js';
import type { RouteFacts } from './route-facts.js';
import type { StackFacts } from './stack-facts.js';

export type Answer =
  | { readonly kind: 'facts'; readonly facts: MemberFacts; readonly askedMs: number; readonly answeredMs: number }
  /** It sends no heartbeats. @param instances Those that ran on it. @param isOffline For longer than `cluster.offline_threshold`. */
  | {
      readonly kind: 'silent';
      readonly message: string;
      readonly isOffline: boolean;
      /** Its host is up and its instances run, so it does not count as offline. */
      readonly isDaemonAway?: boolean;
      readonly instances: number;
      /** While it is fenced: how many of its instances other members have. */
      readonly taken?: number | undefined;
      readonly silentMs?: number | undefined;
    }
  /** Its system disk does not answer, so it was not asked. */
  | { readonly kind: 'stalled'; readonly instances: readonly { readonly project: string; readonly name: string }[] }
  | { readonly kind: 'error'; readonly message: string };

export interface Member {
  /** Empty on a single server. */
  readonly name: string;
  readonly version: string;
  readonly state: NodeState;
  readonly isVoter: boolean;
  /** Its log or its replica found no space. */
  readonly isFull: boolean;
  /** Committed log entries that are not on its disk. Only the leader knows. */
  readonly unreplicated: number | undefined;
  /** The members with which it has no connection, although both run. */
  readonly cutFrom?: readonly string[];
  readonly answer: Answer;
}

export const CREDENTIAL_TYPES = ['server', 'cluster', 'member', 'client', 'metrics', 'token', 'revocations'] as const;

export interface Credential {
  readonly type: (typeof CREDENTIAL_TYPES)[number];
  readonly name: string;
  /** Empty for a token. */
  readonly fingerprint: string;
  readonly fromMs: number;
  readonly untilMs: number;
}

export interface ClusterFacts {
  readonly nowMs: number;
  /** The member that asks. Empty on a single server. */
  readonly self: string;
  /** Its `INCUS_DIR`. */
  readonly directory: string;
  readonly faultTolerance: number;
  /** Set if etcd keeps the log. */
  readonly externalLog?: { readonly problem: string | undefined } | undefined;
  /** The commit index of the log before the members were asked. */
  readonly commit: number;
  /** False while the database has the schema of an older release than the one that this member runs. */
  readonly isFinalized: boolean;
  readonly members: readonly Member[];
  readonly instanceCount: number;
  /** Those whose failover, replicas or backups could not be judged. */
  readonly unread?: readonly UnreadInstance[];
  readonly replication: readonly InstanceReplication[];
  readonly protection: RecentProtection;
  /** Required placement rules that do not hold. */
  readonly breaches: readonly Breach[];
  readonly listeners?: readonly ListenerFacts[];
  readonly routes?: RouteFacts;
  readonly stacks?: StackFacts;
  readonly credentials: readonly Credential[];
  readonly notificationTargets?: readonly { readonly name: string; readonly error: string }[];
  /** Those that are neither acknowledged nor resolved. */
  readonly warnings: readonly WarningRecord[];
  readonly repositoryBackups: BackupFacts;
  /** The exports that are stored on the servers. */
  readonly backups: { readonly count: number; readonly newestAt: string | undefined };
}
