import { randomBytes } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import type { WorkflowKind } from '../../../core/workflows/workflow-kind.js';
import { Workflows } from '../../../core/workflows/workflows.js';
import { ScratchInstances } from './scratch-instances.js';
import { DrillSandboxes, type Sandbox } from './drill-sandboxes.js';

type Trial = (name: string) => Promise<void>;

/** Lends a name to a scratch instance, and deletes that afterwards. The name is random, and known before the instance has an ID. */
@Injectable()
export class DrillWorkflow {
  readonly kind: WorkflowKind<{ readonly name: string }, undefined, Trial> = {
    name: 'drill',
    recoveryTitle: 'Deleting the instance of a drill',
    advice: 'The server deletes the instance of the drill later',
    isLocal: true,
    neverGivesUp: true,
    recoveryContext: () => undefined,
    steps: [
      {
        name: 'try',
        do: ({ state }, trial) => trial(state.name),
        undo: async ({ state }) => {
          await this.scratch.remove(state.name);
          await this.sandboxes.remove(state.name);
        },
        isTemporary: true,
      },
    ],
  };

  constructor(
    @Inject(Workflows) private readonly workflows: Workflows,
    @Inject(ScratchInstances) private readonly scratch: ScratchInstances,
    @Inject(DrillSandboxes) private readonly sandboxes: DrillSandboxes,
  ) {}

  run(project: string, needsNetwork: boolean, work: (name: string, sandbox: Sandbox) => Promise<void>): Promise<void> {
    const name = `trial-${randomBytes(8).toString('hex')}`;
    const trial = async (): Promise<void> => work(name, await this.sandboxes.create(name, project, needsNetwork));
    return this.workflows.run(this.kind, { project, objects: () => [], state: { name }, context: undefined, request: trial });
  }
}
