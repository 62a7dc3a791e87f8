import type { EndReason } from '@incus/api/instances/instance-end.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { APPLY_WORKFLOW } from '@incus/db/repositories/stacks/stack-gates.repository.js';
import { findWorkflowOf } from '@incus/db/repositories/workflows/workflows.repository.js';
import type { View } from '@incus/db/store/store.js';

/** By the stored name of a workflow's kind. */
const REASONS: Readonly<Record<string, EndReason>> = {
  [APPLY_WORKFLOW]: 'update',
  'stack-rollback': 'restore',
  'restore-in-place': 'restore',
};

/** Workflows stop instances by ordinary requests. @returns The work for which the one that holds this instance stops it. */
export function reasonOfWorkflow(view: View, { id }: InstanceRecord): EndReason | undefined {
  const workflow = findWorkflowOf(view, { type: 'instance', id });
  return workflow === undefined || workflow.operation === '' ? undefined : REASONS[workflow.kind];
}
