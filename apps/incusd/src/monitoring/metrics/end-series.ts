import type { FailedEnd } from '../../instances/ends/failed-ends.js';
import { gaugeText, type Sample } from './exposition.js';

/** @param allowed The projects of a restricted caller. */
export function endSeries(all: readonly FailedEnd[], allowed: ReadonlySet<string> | undefined): string {
  const shown = all.filter(({ project }) => allowed?.has(project) ?? true);
  if (shown.length === 0) return '';
  const times = shown.map(
    ({ name, project, type, end }): Sample => [{ name, project, reason: end.reason, type }, Date.parse(end.at) / 1000],
  );
  const restarts = shown.map(({ name, project, type, end }): Sample => [{ name, project, type }, end.restarts]);
  return (
    gaugeText(
      'incus_instance_failure_seconds',
      'When an instance last ended, if that was a failure, in seconds since the Unix epoch.',
      times,
    ) + gaugeText('incus_instance_restarts', 'Automatic restarts in a row, up to that failure.', restarts)
  );
}
