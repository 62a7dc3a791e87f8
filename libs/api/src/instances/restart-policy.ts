import type { ConfigMap } from '../values/config-map.js';
import type { Check } from '../values/value-checks.js';

export const RESTART_POLICY_KEY = 'boot.autorestart.policy';
/** Set while an application container is stopped because its command ended by itself. */
export const EXIT_STATUS_KEY = 'volatile.last_state.exit_status';

export interface RestartPolicy {
  readonly onlyOnFailure: boolean;
  /** Infinity: no limit. */
  readonly restartsMax: number;
}

const POLICY = /^(?:always|(on-failure)(?::([1-9]\d{0,8}))?)$/;

export const restartPolicyError: Check = (value) =>
  POLICY.test(value) ? undefined : 'Expected "always", "on-failure", or "on-failure:N" with N from 1';

export function restartPolicyOf(config: Readonly<ConfigMap>): RestartPolicy | undefined {
  const match = POLICY.exec(config[RESTART_POLICY_KEY] ?? '');
  return match === null ? undefined : { onlyOnFailure: match[1] !== undefined, restartsMax: Number(match[2] ?? Infinity) };
}

/** Of a stopped instance: its restart policy may start it again at any time, unless it gets a stop. */
export const isBetweenRestarts = (config: Readonly<Record<string, string>>): boolean =>
  config['volatile.last_state.power'] === 'RUNNING' && Boolean(config[EXIT_STATUS_KEY]);
