import type { EndFacts, EndReason } from '@incus/api/instances/instance-end.js';
import type { Caller } from '../../core/access/caller.js';

/** Why a guest ends. Everything that stops or deletes an instance has to give one. */
export interface EndCause extends Pick<EndFacts, 'exit_status' | 'oom_kills' | 'memory_limit' | 'detail'> {
  readonly reason: EndReason;
  /** Undefined: no client has asked for it. */
  readonly caller: Caller | undefined;
  /** A start follows at once, or after the pause of a restart policy. */
  readonly isRestart?: boolean;
}

/** The reasons that are always failures. */
const FAILURES: ReadonlySet<string> = new Set<EndReason>([
  'crashed',
  'out-of-memory',
  'unhealthy',
  'restart-abandoned',
  'fence',
  'failover',
  'host-failure',
]);

export const isFailure = ({ reason, exit_status = 0 }: Pick<EndFacts, 'reason' | 'exit_status'>): boolean =>
  FAILURES.has(reason) || (reason === 'exited' && exit_status !== 0);

/** The guest ended without an action of the daemon. */
const UNASKED: ReadonlySet<string> = new Set<EndReason>([
  'exited',
  'powered-off',
  'rebooted',
  'crashed',
  'out-of-memory',
  'host-failure',
  'unknown',
]);

export const isUnasked = ({ reason }: Pick<EndFacts, 'reason'>): boolean => UNASKED.has(reason);

/** A restart that `boot.autorestart` or `healthcheck.restart` has caused. */
export const isAutomaticRestart = (end: Pick<EndFacts, 'reason' | 'action'>): boolean =>
  end.action === 'restart' && end.reason !== 'rebooted' && (isUnasked(end) || end.reason === 'unhealthy');
