/** Which services wait for the verdict of an update. No step opens a gate, so no crash can leave one closed (decision 138). */
import type { View } from '../../store/store.types.js';
import { findInstance, type InstanceRecord } from '../instances/instances.repository.js';
import { heldStackId } from '../workflows/workflow-record.js';
import { listWorkflowsOfKind } from '../workflows/workflows.repository.js';
import { findStackById } from './stacks.repository.js';

export const APPLY_WORKFLOW = 'apply';

/** The closed instances of each of the updates that run, or await their recovery, and can still restore data. */
export function listGatedInstances(view: View): InstanceRecord[][] {
  return listWorkflowsOfKind(view, APPLY_WORKFLOW).flatMap(({ objects, state }) => {
    const stack = findStackById(view, heldStackId(objects));
    const open = stack?.checkpoints.open;
    if (stack === undefined || open?.gate === undefined || open.phase === 'restored') return [];
    if (open.snapshot !== (state as { readonly snapshot?: string }).snapshot) return [];
    return [open.gate.names.flatMap((name) => findInstance(view, stack.project, name) ?? [])];
  });
}
