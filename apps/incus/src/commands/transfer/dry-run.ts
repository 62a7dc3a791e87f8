/** `--dry-run` of the commands that delete, move, restore and rebuild. */
import { CHANGE_PLANS_EXTENSION, type ChangePlan, type PlannedAction } from '@incus/api/server/change-plan.js';
import { ApiError } from '@incus/client/api-error.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { boolFlag } from '../../cli/flags.js';
import { printLine } from '../../output/stdio.js';

/** See `InstancePlanPost` and `VolumePlanPost`. */
type PlanRequest = { readonly action: PlannedAction } & Record<string, unknown>;

export const dryRun = boolFlag('Print what would be stopped, moved and deleted, and change nothing');

/** @param url Of the instance or volume. */
export async function printPlan(client: IncusClient, url: string, request: PlanRequest): Promise<void> {
  await client.requireExtension(CHANGE_PLANS_EXTENSION);
  const { effects } = (await client.post<ChangePlan>(`${url}/x-plan`, request)).envelope.metadata;
  for (const { effect, kind, name, detail } of effects) printLine(`Would ${effect} ${kind} ${name}${detail === '' ? '' : ` (${detail})`}`);
}

/** Before the first of several requests: throws the error that a later one would get, if the object's member can tell. */
export async function requirePossible(client: IncusClient, url: string, request: PlanRequest): Promise<void> {
  if (!(await client.hasExtension(CHANGE_PLANS_EXTENSION))) return;
  await client.post(`${url}/x-plan`, request).catch((error: unknown) => {
    // During an upgrade, that member may not know the route yet.
    if (!(error instanceof ApiError && (error.status === 404 || error.status === 501))) throw error;
  });
}
