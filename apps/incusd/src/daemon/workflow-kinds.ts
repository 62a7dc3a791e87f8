import type { Type } from '@nestjs/common';
import { ApplyWorkflow } from '../stacks/apply/apply-workflow.js';
import { StackWorkflows } from '../stacks/apply/run/stack-workflows.js';
import { DrillWorkflow } from '../protection/backups/restoring/drill-workflow.js';
import { RestoreWorkflow } from '../protection/backups/restoring/restore-workflow.js';
import { ForkWorkflow } from '../instances/forks/fork-workflow.js';
import { ImportWorkflow } from '../instances/imports/import-workflow.js';
import { RollbackWorkflow } from '../stacks/rollback-workflow.js';
import { StackMoves } from '../stacks/stack-moves.js';
import type { WorkflowKind } from '../core/workflows/workflow-kind.js';
import { StackRestores } from '../stacks/stack-restores.js';
import { SetupWorkflow } from '../protection/setup/setup-workflow.js';
import { ShareWorkflow } from '../identity/sharing/share-workflow.js';
import { TaskRunner } from '../tasks/core/task-runner.js';
import { GroupMoveWorkflow } from '../tasks/pools/group-move-workflow.js';

export type KindName =
  | 'apply'
  | 'setTask'
  | 'rollback'
  | 'move'
  | 'drill'
  | 'restore'
  | 'stackRestore'
  | 'import'
  | 'fork'
  | 'protection'
  | 'share'
  | 'task'
  | 'poolMove';

/** Every kind of workflow. `workflow-kills.test.ts` needs a scenario for each. */
export const workflowKinds = (nest: { get<T>(service: Type<T>): T }): Record<KindName, WorkflowKind> => ({
  apply: nest.get(ApplyWorkflow).kind,
  setTask: nest.get(StackWorkflows).task,
  rollback: nest.get(RollbackWorkflow).kind,
  move: nest.get(StackMoves).kind,
  drill: nest.get(DrillWorkflow).kind,
  restore: nest.get(RestoreWorkflow).kind,
  stackRestore: nest.get(StackRestores).kind,
  import: nest.get(ImportWorkflow).kind,
  fork: nest.get(ForkWorkflow).kind,
  protection: nest.get(SetupWorkflow).kind,
  share: nest.get(ShareWorkflow).kind,
  task: nest.get(TaskRunner).kind,
  poolMove: nest.get(GroupMoveWorkflow).kind,
});
