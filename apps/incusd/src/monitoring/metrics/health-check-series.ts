import type { CheckedInstance } from '../../instances/health-checks/health-monitor.js';
import { gaugeText, type Sample } from './exposition.js';

const STATUSES = ['starting', 'healthy', 'unhealthy'] as const;

/** @param allowed The projects of a restricted caller. */
export function healthCheckSeries(all: readonly CheckedInstance[], allowed: ReadonlySet<string> | undefined): string {
  const shown = all.filter(({ project }) => allowed?.has(project) ?? true);
  if (shown.length === 0) return '';
  const statuses = shown.flatMap(({ name, project, type, health }) =>
    STATUSES.map((status): Sample => [{ name, project, status, type }, health.status === status]),
  );
  const failures = shown.map(({ name, project, type, health }): Sample => [{ name, project, type }, health.failures]);
  return (
    gaugeText('incus_healthcheck_status', '1 for the status that the health check of an instance has, else 0.', statuses) +
    gaugeText('incus_healthcheck_failures', 'The number of failed health checks in a row.', failures)
  );
}
