/** `--dry-run` of the commands that delete, move, restore and rebuild. */
import { CHANGE_PLANS_EXTENSION, type ChangePlan, type PlannedAction } from '@incus/api/server/change-plan.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { boolFlag } from '../../cli/flags.js';
import { printLine } from '../../output/stdio.js';

export const dryRun = boolFlag('Print what would be stopped, moved and deleted, and change nothing');

/** @param url Of the instance or volume. @param request See `InstancePlanPost` and `VolumePlanPost`. */
export async function printPlan(
  client: IncusClient,
  url: string,
  request: { readonly action: PlannedAction } & Record<string, unknown>,
): Promise<void> {
  await client.requireExtension(CHANGE_PLANS_EXTENSION);
  const { effects } = (await client.post<ChangePlan>(`${url}/x-plan`, request)).envelope.metadata;
  for (const { effect, kind, name, detail } of effects) printLine(`Would ${effect} ${kind} ${name}${detail === '' ? '' : ` (${detail})`}`);
}
