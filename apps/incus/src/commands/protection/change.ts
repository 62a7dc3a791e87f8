import { type ProtectionPlan, type ProtectionPost } from '@incus/api/cluster/protection-setup.js';
import type { ApplyOutcome } from '@incus/api/server/apply.js';
import { STACK_POLICY_EXTENSION } from '@incus/api/server/stack-policy.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import type { Cli } from '../../cli/cli.js';
import { runOperation } from '../../cli/wait.js';
import { Progress } from '../../output/progress.js';
import { printLine } from '../../output/stdio.js';

const URL = '/1.0/x-protection';

/** Prints the plan, and carries it out. */
export async function changeProtection(
  cli: Pick<Cli, 'quiet'>,
  client: IncusClient,
  post: ProtectionPost,
  { isDryRun }: { readonly isDryRun: boolean },
): Promise<ProtectionPlan> {
  await client.requireExtension(STACK_POLICY_EXTENSION);
  const plan = (await client.post<ProtectionPlan>(`${URL}/x-plan`, post)).envelope.metadata;
  if (isDryRun || !cli.quiet) printPlan(plan);
  if (isDryRun) return plan;
  const { metadata } = await runOperation(client, Progress.timed(cli.quiet, 'Working'), { method: 'POST', url: URL, body: post });
  if (!cli.quiet) for (const note of (metadata as ApplyOutcome | null)?.notes ?? []) printLine(note);
  return plan;
}

export function printPlan({ changes, notes }: ProtectionPlan): void {
  printLine(changes.length === 0 ? 'Nothing to change' : 'Plan:');
  for (const text of changes) printLine(`  ${text}`);
  for (const note of notes) printLine(`Note: ${note}`);
}
