import type { InstanceHealth } from '@incus/api/instances/instance-state.js';
import type { InstanceSummary } from '@incus/api/instances/instance-summary.js';

export const HEALTH_NAMES: Readonly<Record<InstanceHealth['status'], string>> = {
  starting: 'Starting',
  healthy: 'Healthy',
  unhealthy: 'Unhealthy',
};

/** Health says more than `Running`, and less than `Frozen` or `Error`. A failure says more than `Stopped`. */
export function shownStatus({
  status,
  health,
  stateful,
  failure,
}: Pick<InstanceSummary, 'status' | 'health' | 'failure'> & { readonly stateful?: boolean }): string {
  if (failure !== undefined) return failure;
  if (status === 'Stopped' && stateful === true) return 'Hibernated';
  return health !== undefined && (status === 'Running' || status === 'Ready') ? HEALTH_NAMES[health] : status;
}
