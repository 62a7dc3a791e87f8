/** Judges a guest that has ended by itself, by what the host has seen. */
import type { EndReason } from '@incus/api/instances/instance-end.js';
import type { MemoryKills } from '@incus/drivers/instance/capabilities/memory-kills.js';
import type { StopTarget } from '@incus/drivers/instance/driver.js';
import type { EndCause } from '../core/end-cause.js';

export interface Crash {
  readonly cause: string;
  readonly exitStatus: number | undefined;
}

export interface Evidence {
  /** Undefined: it ended while the daemon was down. */
  readonly target: StopTarget | undefined;
  /** Of the command of an application container. */
  readonly exitStatus: number | undefined;
  readonly crash: Crash | undefined;
  readonly kills: MemoryKills | undefined;
  readonly memoryLimit: string | undefined;
}

const SIGKILL_STATUS = 137;

function reasonOf({ target, exitStatus, crash, kills }: Evidence): EndReason {
  if (target === 'fenced') return 'fence';
  if (target === 'reboot') return 'rebooted';
  if ((exitStatus ?? crash?.exitStatus) === SIGKILL_STATUS && (kills?.count ?? 0) > 0) return 'out-of-memory';
  if (exitStatus !== undefined) return 'exited';
  if (crash !== undefined) return 'crashed';
  return target === undefined ? 'unknown' : 'powered-off';
}

export function observedCause(evidence: Evidence): EndCause {
  const { crash, kills, memoryLimit } = evidence;
  const reason = reasonOf(evidence);
  if (reason === 'fence') return { reason, caller: undefined };
  const status = evidence.exitStatus ?? crash?.exitStatus;
  const hasKills = kills !== undefined && kills.count > 0;
  return {
    reason,
    caller: undefined,
    ...(status !== undefined && { exit_status: status }),
    ...(reason === 'crashed' && crash !== undefined && { detail: crash.cause }),
    ...(hasKills && { oom_kills: kills.count }),
    ...(hasKills && !kills.isOfHost && memoryLimit && { memory_limit: memoryLimit }),
  };
}
