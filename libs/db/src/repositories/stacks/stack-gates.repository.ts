/** Which services wait for the verdict of an update. No step opens a gate, so no crash can leave one closed (decision 138). */
import type { View } from '../../store/store.types.js';
import { findInstance, type InstanceRecord } from '../instances/instances.repository.js';
import { heldStackId } from '../workflows/workflow-record.js';
import { listWorkflowsOfKind } from '../workflows/workflows.repository.js';
import { findStackById } from './stacks.repository.js';

export const APPLY_WORKFLOW = 'apply';

export interface GatedInstance {
  readonly instance: InstanceRecord;
  readonly hasOpenRoutes: boolean;
}

/** Of the updates that run, or await their recovery, and can still restore data. */
export function listGatedInstances(view: View): GatedInstance[] {
  return listWorkflowsOfKind(view, APPLY_WORKFLOW).flatMap(({ objects, state }) => {
    const stack = findStackById(view, heldStackId(objects));
    const open = stack?.checkpoints.open;
    if (stack === undefined || open?.gate === undefined || open.phase === 'restored') return [];
    if (open.snapshot !== (state as { readonly snapshot?: string }).snapshot) return [];
    const { names, withOpenRoutes } = open.gate;
    return names
      .flatMap((name) => findInstance(view, stack.project, name) ?? [])
      .map((instance) => ({ instance, hasOpenRoutes: withOpenRoutes.includes(instance.name) }));
  });
}
