import type { Stack } from '@incus/api/server/stack.js';
import { findStackById } from '@incus/db/repositories/stacks/stacks.repository.js';
import { findWorkflowOf } from '@incus/db/repositories/workflows/workflows.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { ObjectHolds } from '../../core/workflows/object-holds.js';

/** The status of a stack with an update, a rollback or a move that has not ended. Otherwise undefined. */
export function progressOf(store: Store, holds: ObjectHolds, id: number): Extract<Stack['status'], 'Changing' | 'Interrupted'> | undefined {
  const [record, workflow] = store.readNow((view) => [findStackById(view, id), findWorkflowOf(view, { type: 'set', id })] as const);
  if (workflow !== undefined) return holds.isActive(workflow) ? 'Changing' : 'Interrupted';
  return record?.checkpoints.open === undefined ? undefined : 'Interrupted';
}
