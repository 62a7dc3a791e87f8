import type { RunReport } from '@incus/api/instances/instance-run.js';

/** What ended a job, other than the job itself. `interrupted`: the server stopped its instance, as for an evacuation. */
export type RunEnding = 'deadline' | 'interrupted' | 'out-of-memory';

/** @param exitCode Undefined if the command did not run, or its status is unknown. */
export function endingOf(exitCode: number | undefined, report: RunReport | undefined): RunEnding | undefined {
  if (exitCode === 0 || report === undefined) return undefined;
  if (report.expired) return 'deadline';
  if (report.interrupted) return 'interrupted';
  return exitCode !== undefined && report.oom_kills > 0 ? 'out-of-memory' : undefined;
}
