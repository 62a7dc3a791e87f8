import type { LogStatus } from '@incus/cluster/ports/replicated-log.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Peers } from '../../core/member/peers.js';
import { presenceIn, type StalledDisk } from '../../core/member/presence.js';

export interface Health {
  readonly status: 'Online' | 'Offline' | 'Evacuated' | 'Evacuating' | 'Restoring';
  readonly message: string;
  readonly isReachable: boolean;
  /** Set if it is offline for lack of heartbeats. */
  readonly silentMs?: number;
  /** Its daemon is away, and its host still renews the lease. */
  readonly isDaemonAway?: boolean;
}

type Cuts = ReturnType<Peers['cutFrom']>;

/** What this member knows about another one. */
export interface Observation {
  readonly status: LogStatus;
  readonly sinceHeartbeatMs: number;
  /** The member said that it stops. */
  readonly hasLeft: boolean;
  /** As the member last said. Undefined until it is heard. */
  readonly phase?: string | undefined;
  /** Since it reported that the disk of its database does not answer. */
  readonly stalledMs?: number;
  readonly cutFrom?: Cuts;
  /** Its deputy renews the lease. */
  readonly hasDeputy?: boolean;
  readonly nowMs: number;
}

const PHASE_MESSAGES: ReadonlyMap<string, string> = new Map([
  ['starting', 'The daemon is starting and does not answer yet'],
  ['draining', 'The daemon is about to stop and waits for its clients'],
  ['restarting', 'The daemon is stopping'],
  ['stopping', 'The server is shutting down'],
]);

/** The status that operators see. @param thresholdMs A member without a heartbeat for this long is offline. */
export function healthOf(
  node: NodeRecord,
  { status, sinceHeartbeatMs, hasLeft, phase = '', stalledMs = 0, cutFrom = [], hasDeputy = false, nowMs }: Observation,
  thresholdMs: number,
): Health {
  const member = node.identity?.member ?? '';
  const inLog = status.members.find((one) => one.id === member);
  const isReachable = !hasLeft && (member === status.self || inLog?.reachable === true);
  // A recovery dropped it, or its removal did not finish.
  if (!isReachable && inLog === undefined)
    return { status: 'Offline', message: 'No heartbeat: the member is no longer in the cluster log', isReachable };
  const silentMs = isReachable ? 0 : sinceHeartbeatMs;
  const cuts = cutFrom.length === 0 ? '' : cutsText(cutFrom);
  if (hasDeputy && !isReachable && cuts === '' && node.state === 'created') {
    const message = `No heartbeat for ${seconds(silentMs)}: the daemon is away, but the host is up and its instances keep running`;
    return { status: silentMs >= thresholdMs ? 'Offline' : 'Online', message, isReachable, isDaemonAway: true };
  }
  if (cuts !== '' && withoutLeaderMs(member, status, cutFrom, silentMs) >= thresholdMs)
    return { status: 'Offline', message: cuts, isReachable };
  if (cuts === '' && silentMs >= thresholdMs) {
    const heardAt = new Date(nowMs - silentMs).toISOString();
    return { status: 'Offline', message: `No heartbeat for ${seconds(silentMs)} (${heardAt})`, isReachable, silentMs };
  }
  const isStalled = isReachable && inLog?.isStalled === true;
  const disks = isStalled ? [{ kind: 'system', name: '' }] : (presenceIn(inLog?.note)?.stalled ?? []);
  const stalls = isReachable ? disks.map((disk) => `${titleOf(disk)} does not answer`).join('. ') : '';
  if (isStalled && stalledMs >= thresholdMs) return { status: 'Offline', message: stalls, isReachable };
  const maintenance = stalls || cuts || 'Unavailable due to maintenance';
  if (node.state === 'evacuated') return { status: 'Evacuated', message: maintenance, isReachable };
  if (node.state === 'evacuating') return { status: 'Evacuating', message: maintenance, isReachable };
  if (node.state === 'restoring') return { status: 'Restoring', message: maintenance, isReachable };
  if (isReachable && inLog?.isFull === true) return { status: 'Online', message: 'The disk that holds the database is full', isReachable };
  if (stalls !== '' || cuts !== '') return { status: 'Online', message: stalls || cuts, isReachable };
  const message = isReachable
    ? (PHASE_MESSAGES.get(phase) ?? 'Fully operational')
    : `No heartbeat for ${seconds(silentMs)}; not yet considered offline`;
  return { status: 'Online', message, isReachable };
}

/** How long a member with cut links has been without the leader, whose view counts for the cluster. */
function withoutLeaderMs(member: string, { self, leader }: LogStatus, cuts: Cuts, silentMs: number): number {
  if (leader === self) return silentMs;
  const hasLostLeader = member === self && leader === undefined;
  return cuts.find(({ isLeader }) => isLeader || hasLostLeader)?.cutMs ?? 0;
}

function cutsText(cuts: Cuts): string {
  const names = cuts.map(({ name, isLeader }) => `${isLeader ? 'the leader ' : ''}"${name}"`);
  return `Running, but no heartbeat passes between it and ${names.join(', ')}`;
}

function titleOf({ kind, name }: StalledDisk): string {
  if (kind === 'system') return 'The system disk';
  return kind === 'pool' ? `Storage pool "${name}"` : `The file system at "${name}"`;
}

const seconds = (ms: number): string => `${(ms / 1000).toFixed(1)}s`;
