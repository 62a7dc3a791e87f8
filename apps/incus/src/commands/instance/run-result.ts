/** How `incus run` tells its caller what became of the job. */
import type { RunReport } from '@incus/api/instances/instance-run.js';
import { endingOf, type RunEnding } from '@incus/client/runs/run-ending.js';
import { errorText } from '../../output/system-error.js';

/** What the client has seen of a run so far. */
export interface RunFacts {
  instance?: string;
  exitCode?: number;
  report?: RunReport;
  error?: unknown;
}

/** The content of `--result`. */
export interface RunResult {
  /** `error`: the command did not run, or its status is unknown. `incomplete`: it succeeded, but results are missing. */
  readonly outcome: 'succeeded' | 'failed' | 'incomplete' | 'error' | RunEnding;
  readonly exit_code: number | null;
  readonly instance: string | null;
  readonly error: string | null;
}

/** Those of timeout(1) and Docker. */
const DETAILED = { deadline: 124, error: 125, interrupted: 125, 'out-of-memory': 137 } as const;

export function resultOf({ instance, exitCode, report, error }: RunFacts): RunResult {
  return {
    outcome: endingOf(exitCode, report) ?? ownOutcome(exitCode, error),
    exit_code: exitCode ?? null,
    instance: instance ?? null,
    error: error === undefined ? null : errorText(error),
  };
}

function ownOutcome(exitCode: number | undefined, error: unknown): RunResult['outcome'] {
  if (exitCode === undefined) return 'error';
  if (exitCode !== 0) return 'failed';
  return error === undefined ? 'succeeded' : 'incomplete';
}

/** @param isDetailed Some statuses then have one meaning, and a job that exits with one of them gives 1. */
export function exitStatusOf({ outcome, exit_code: code }: RunResult, isDetailed: boolean): number {
  const plain = outcome === 'succeeded' ? 0 : code || 1;
  if (!isDetailed) return plain;
  if (outcome in DETAILED) return DETAILED[outcome as keyof typeof DETAILED];
  return Object.values<number>(DETAILED).includes(plain) ? 1 : plain;
}

/** The server warns of a deadline itself. */
export const ENDING_WARNINGS: Partial<Record<RunResult['outcome'], string>> = {
  interrupted: 'The run was interrupted: the server stopped its instance, or the connection was lost. Run the job again',
  'out-of-memory': 'The kernel killed a process of the job because it ran out of memory. Raise limits.memory',
};
