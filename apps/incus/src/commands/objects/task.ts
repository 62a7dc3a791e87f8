import { TASKS_EXTENSION, type TaskPlan } from '@incus/api/server/task.js';
import type { ApplyOutcome } from '@incus/api/server/apply.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import type { Cli } from '../../cli/cli.js';
import { boolFlag } from '../../cli/flags.js';
import { runOperation } from '../../cli/wait.js';
import { askBool } from '../../input/ask.js';
import { Progress } from '../../output/progress.js';
import { printLine } from '../../output/stdio.js';

export const TASK_FLAGS = {
  'dry-run': boolFlag('Only show the plan'),
  yes: boolFlag("Don't ask for confirmation", 'y'),
};

interface TaskRequest {
  readonly url: string;
  readonly body: object;
  /** The member that it runs on. */
  readonly target?: string;
  /** For the progress line, such as `Emptying the pool`. */
  readonly activity: string;
  /** What the client does afterwards, as a line of the plan. */
  readonly lastStep?: string;
}

/** Prints the plan of a task, asks, and carries it out. @returns False if it has changed nothing. @throws Error with the obstacles */
export async function runTask(
  cli: Pick<Cli, 'quiet'>,
  client: IncusClient,
  { url, body, target, activity, lastStep }: TaskRequest,
  { 'dry-run': isDryRun, yes }: Readonly<Record<keyof typeof TASK_FLAGS, boolean>>,
): Promise<boolean> {
  await client.requireExtension(TASKS_EXTENSION);
  const options = { query: { target } };
  const plan = (await client.call<TaskPlan>('POST', `${url}/x-plan`, { ...options, body })).envelope.metadata;
  const steps = lastStep === undefined ? plan.steps : [...plan.steps, lastStep];
  const isRefused = plan.obstacles.length > 0;
  if (isDryRun || (!isRefused && !(cli.quiet && yes))) {
    if (steps.length > 0) printLine('Plan:');
    for (const step of steps) printLine(`  ${step}`);
    for (const note of plan.notes) printLine(`Note: ${note}`);
  }
  if (isRefused) throw new Error(['Nothing was changed. Settle this first:', ...plan.obstacles].join('\n  '));
  if (isDryRun) return false;
  if (steps.length > 0 && !yes && !askBool('Go on? (yes/no) [default=no]: ', 'no')) throw new Error('Nothing was changed');
  const { metadata } = await runOperation(client, Progress.timed(cli.quiet, activity), { method: 'POST', url, body, options });
  if (!cli.quiet) for (const note of new Set((metadata as ApplyOutcome | null)?.notes)) printLine(note);
  return true;
}
