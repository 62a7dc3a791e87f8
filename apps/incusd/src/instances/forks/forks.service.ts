import { randomBytes } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { FORKS_MAX } from '@incus/api/instances/instance-fork.js';
import { uncopiedDisks } from '@incus/api/server/stack.js';
import { quote } from '@incus/api/values/go-text.js';
import { instanceNameError, requireName } from '@incus/api/values/names.js';
import { invalid } from '@incus/base/fault.js';
import { because } from '@incus/base/refusal.js';
import { demandInProject } from '../../core/access/authorizer.js';
import { link } from '../../core/access/caller.js';
import type { Operation } from '../../core/operations/operation.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { PendingNames } from '../core/pending-names.js';
import { ForkPlanner, type ForkRequest } from './fork-planner.js';
import { ForkWorkflow } from './fork-workflow.js';
import { shareOrLeaveOut } from './fork-volumes.js';

/** With the random suffix, a name has at most 63 characters. */
const PREFIX_MAX = 54;

/** `POST /1.0/instances/{name}/x-forks` (decision 114). */
@Injectable()
export class ForksService {
  constructor(
    @Inject(ForkPlanner) private readonly planner: ForkPlanner,
    @Inject(PendingNames) private readonly pending: PendingNames,
    @Inject(ForkWorkflow) private readonly workflow: ForkWorkflow,
    @Inject(OperationsService) private readonly operations: OperationsService,
  ) {}

  /** @throws Fault before an operation is created */
  async fork(request: ForkRequest): Promise<Operation> {
    const { caller, parent } = request;
    const { project } = parent;
    demandInProject(caller, 'can_create_instances', project);
    const names = namesOf(request);
    const plans = await this.planner.plan(request, names);
    requireChoices(request);
    return this.operations.begin(caller, {
      description: 'Forking instance',
      project,
      resources: { instances: [parent.name, ...names].map((name) => link(project, 'instances', name)) },
      metadata: { names },
      cancellable: true,
      run: async (_operation, signal) => {
        const releases: (() => void)[] = [];
        try {
          for (const name of names) releases.push(this.pending.reserve(project, name));
          await this.workflow.run({ ...request, plans, signal });
        } finally {
          for (const release of releases) release();
        }
      },
    });
  }
}

function namesOf({ parent, post: { names, count } }: ForkRequest): string[] {
  const length = count || names.length || 1;
  if (length < 1 || length > FORKS_MAX) throw invalid(`One request makes 1 to ${FORKS_MAX} forks`, because('invalid-value', 'count'));
  if (names.length === 0) return Array.from({ length }, () => `${parent.name.slice(0, PREFIX_MAX)}-${randomBytes(4).toString('hex')}`);
  if (names.length !== length || new Set(names).size !== length)
    throw invalid('Give each fork a different name, or give no names', because('invalid-value', 'names'));
  for (const name of names) requireName(instanceNameError, name);
  return names;
}

/** A fork gets no copy of a host path or of a disk of Ceph. @throws Fault `invalid` */
function requireChoices({ parent, post }: ForkRequest): void {
  const name = uncopiedDisks(parent.expandedDevices).find((one) => !Object.hasOwn(post.devices, one));
  if (name === undefined) return;
  throw invalid(
    `Disk ${quote(name)} is no volume, so the forks would write to the data of their parent. Share the disk, or leave it out`,
    shareOrLeaveOut(name),
  );
}
