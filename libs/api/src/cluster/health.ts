/** `/1.0/x-health`: what is wrong with a cluster or a single server, and how to fix it. Incus has nothing like it. */
import type { Remedy } from '@incus/base/remedy.js';

export type HealthSeverity = 'warning' | 'critical';
export type HealthStatus = 'ok' | HealthSeverity;

/** `x_code` names the cause within its check. */
export interface HealthFinding extends Remedy {
  /** The kind of finding, such as `quorum` or `pool`. Later releases add kinds. */
  check: string;
  severity: HealthSeverity;
  /** Empty if it concerns the whole cluster, and on a single server. */
  member: string;
  /** The object that it concerns, such as `/1.0/instances/web?project=shop`. May be empty. */
  entity_url: string;
  message: string;
  /** What to do, and where. */
  advice: string;
  /** Command lines for a POSIX shell, in order. Words in capitals are placeholders. */
  commands: string[];
  /** Present if it concerns failovers, replicas, snapshots or backups. Views of the protection show such findings. */
  protection?: true;
}

/** A gap that may be the operator's choice, such as an instance without backups. It does not change the status. */
export type HealthNote = Omit<HealthFinding, 'severity'>;

export interface HealthMember {
  /** Empty on a single server. */
  name: string;
  version: string;
  /** False if its disk, pools, clock and instances could not be checked. A finding says why. */
  checked: boolean;
}

export interface HealthSnapshots {
  /** Instances and custom volumes of the checked members whose `snapshots.schedule` is active. */
  scheduled: number;
  /** Those of them that lack the snapshot that was last due. */
  overdue: number;
}

export interface HealthBackups {
  /** Instances, custom volumes and control planes with a schedule for backups to a repository, also on offline members. */
  scheduled: number;
  /** Those of them whose last backup failed, or cannot run. */
  failed: number;
  /** Those of them that lack the backup that was last due. */
  overdue: number;
  /** Exports that are stored on the servers. */
  stored: number;
  /** RFC 3339; null without stored exports. */
  newest_stored_at: string | null;
}

export interface HealthReport {
  /** The worst severity of all findings. */
  status: HealthStatus;
  /** RFC 3339. */
  checked_at: string;
  /** The member that answered. Empty on a single server. */
  checked_by: string;
  /** How many more members may fail at once without loss of the quorum. Negative without a quorum. */
  fault_tolerance: number;
  members: HealthMember[];
  snapshots: HealthSnapshots;
  backups: HealthBackups;
  /** Critical ones first. */
  findings: HealthFinding[];
  /** The number of findings that are left out because their check found too many. */
  omitted_findings: number;
  /** Absent before release 0.5.0. Each check has at most 100. */
  notes?: HealthNote[];
}
