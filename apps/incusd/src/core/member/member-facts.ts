/** What a member reports about its own health. Members of different releases exchange this: add fields, and change none. */
import type { HostCheck } from '@incus/api/host/doctor.js';
import type { HelperStatus } from '@incus/drivers/host/helpers/supervisor.js';
import type { Discrepancy } from '@incus/api/server/verification.js';
import type { DiskFault } from '@incus/drivers/host/disks/disk-faults.js';
import type { MeshProbe } from '@incus/drivers/network/mesh/mesh-probes.js';
import type { LogCertificate, LogServiceState } from '@incus/cluster/ports/replicated-log.js';
import type { ApplyFailure } from './apply-failures.js';
import type { InstanceEnd } from '@incus/api/instances/instance-end.js';

/** The outcome of a measurement that may hang. */
export type Probed<T> =
  | { readonly state: 'done'; readonly value: T }
  | { readonly state: 'failed'; readonly reason: string }
  /** It began `ms` ago and has not ended. */
  | { readonly state: 'pending'; readonly ms: number }
  /** It waits for other measurements. */
  | { readonly state: 'queued' };

export interface Usage {
  readonly used: number;
  readonly total: number;
}

export interface DiskFacts {
  readonly space: Usage;
  /** The time of a durable write. Absent on a full disk. */
  readonly writeMs?: number | undefined;
}

export interface PoolFacts {
  readonly name: string;
  readonly driver: string;
  /** `failed` also for a pool that is not mounted. */
  readonly usage: Probed<{ readonly space: Usage; readonly inodes: Usage }>;
}

/** A pool, a share or a device that does not answer. */
export interface StallFacts {
  /** `pool`, or a kind whose name is a path. */
  readonly kind: string;
  readonly name: string;
  readonly silentMs: number;
  /** The first of those that use it. */
  readonly instances: readonly { readonly project: string; readonly name: string }[];
  readonly instanceCount: number;
}

export interface InstanceTrouble {
  readonly project: string;
  readonly name: string;
  /** `stopped`: it ran, and nobody stopped it. `failing`: its status is Error. */
  readonly state: 'stopped' | 'failing';
  /** Set if it is stopped because its command has failed. */
  readonly exitStatus?: number;
  /** Set if it is stopped after a failure. */
  readonly failure?: RecentFailure;
}

export interface RecentFailure {
  readonly project: string;
  readonly name: string;
  readonly end: InstanceEnd;
}

/** An instance or a custom volume that lacks a scheduled snapshot. */
export interface OverdueSnapshot {
  readonly project: string;
  readonly name: string;
  /** Of a custom volume. */
  readonly pool?: string | undefined;
  /** Milliseconds since 1970, as is `newestMs`. */
  readonly dueMs: number;
  readonly newestMs?: number | undefined;
}

/** An instance about which the daemon could not derive a fact. */
export interface UnreadInstance {
  readonly project: string;
  readonly name: string;
  readonly reason: string;
}

/** The objects on one member. Reading them writes nothing and asks no other member. */
export interface WorkloadFacts {
  /** Crash loops and memory kills of instances that are not in `instances`. */
  readonly recentFailures: readonly RecentFailure[];
  readonly pools: readonly PoolFacts[];
  readonly stalls: readonly StallFacts[];
  readonly failures: readonly ApplyFailure[];
  readonly instances: readonly InstanceTrouble[];
  /** Instances whose health check fails. */
  readonly unhealthy: readonly { readonly project: string; readonly name: string; readonly reason: string }[];
  /** IDs of the instances that should run, and have not started or have no result of their health check yet. */
  readonly unproven: readonly number[];
  readonly snapshots: { readonly scheduled: number; readonly overdue: readonly OverdueSnapshot[] };
  readonly unread: readonly UnreadInstance[];
}

export interface HostFacts {
  /** Firewall rules, networks and NICs that something has removed, and that the daemon could not restore. */
  readonly unrepaired: readonly Omit<Discrepancy, 'member'>[];
  readonly disks: readonly DiskFault[];
  /** Why smartctl, which is installed, could not be asked. */
  readonly smartFailure?: string | undefined;
  /** The checks of doctor that are not `ok`. Undefined before its first run has ended. */
  readonly doctor?: readonly HostCheck[] | undefined;
}

/** A mesh network that is up on a member. */
export interface MeshFacts {
  readonly project: string;
  readonly name: string;
  readonly nodeId: number;
  /** All that have the network. */
  readonly memberCount: number;
  /** The member's tunnel address. Empty if it has announced none. */
  readonly endpoint: string;
  /** The subnets in which it has no address of its own. */
  readonly lacking: readonly ('ipv4' | 'ipv6')[];
  /** The UDP port that the tunnels use between the hosts. */
  readonly port: number;
  readonly mtu: number;
  /** The largest MTU that its cluster interface allows. */
  readonly mtuMax?: number | undefined;
  readonly probe?: MeshProbe | undefined;
  readonly probeFailure?: string;
}

/** A floating address in a subnet of a member. */
export interface AddressFacts {
  readonly address: string;
  readonly link: string;
  readonly hasCarrier: boolean;
  /** The kernel has it now. */
  readonly isHeld: boolean;
}

/** A TCP port of a running instance that refuses the connections of a listen address. */
export interface ClosedPort {
  readonly listenAddress: string;
  readonly address: string;
  readonly port: number;
}

export interface MemberFacts extends WorkloadFacts {
  /** Running containers without a confinement record. */
  readonly toRestart: readonly { readonly project: string; readonly name: string }[];
  /** The helper processes that do not simply run. */
  readonly helpers: readonly HelperStatus[];
  /** The member's clock when it received the request and when it answered, in milliseconds since 1970. */
  readonly clock: { readonly receivedMs: number; readonly sentMs: number };
  /** How far its system time is ahead, or behind if negative, while it distrusts that time. */
  readonly clockJumpMs?: number | undefined;
  /** `isCurrent`: a quorum has confirmed that the replica misses nothing. The rest is as in `LogStatus`. */
  readonly replica: {
    readonly isCurrent: boolean;
    readonly applied: number;
    readonly commit: number;
    readonly unapplied?: number | undefined;
  };
  /** With etcd, members exchange no heartbeats. By name: whether each serving member accepted a connection. */
  readonly reaches?: Readonly<Record<string, boolean>> | undefined;
  readonly closedPorts?: readonly ClosedPort[] | undefined;
  /** Set if etcd keeps the log. */
  readonly etcd?: (LogServiceState & { readonly certificates: readonly LogCertificate[] }) | undefined;
  readonly host: HostFacts;
  readonly meshes: readonly MeshFacts[];
  /** Undefined if the host did not answer in time. */
  readonly addresses?: readonly AddressFacts[] | undefined;
  /** The disk of the database. */
  readonly disk: Probed<DiskFacts>;
}
