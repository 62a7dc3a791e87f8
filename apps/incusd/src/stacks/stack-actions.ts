import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import { isBetweenRestarts } from '@incus/api/instances/restart-policy.js';
import { type ApplyObject, applyTitle } from '@incus/api/server/apply.js';
import type { StackPost } from '@incus/api/server/stack.js';
import { quote } from '@incus/api/values/go-text.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../core/access/caller.js';
import type { Operation } from '../core/operations/operation.js';
import { StoreOf } from '../core/store.port.js';
import { objectUrl } from '../projects/sets/object-names.js';
import { demandRequest } from '../projects/sets/request-rights.js';
import { type Run, StackOperations } from '../projects/sets/stack-operations.js';
import { stateOf } from './apply/updates/checkpoint-requests.js';
import { StackMoves } from './stack-moves.js';
import type { Service } from '../projects/sets/stack-services.js';
import { servicesIn } from './apply/updates/checkpoint-objects.js';
import { unkeptPaths } from '../instances/oci/image-volumes.js';
import { ApplyWorkflow } from './apply/apply-workflow.js';
import { objectsOfStack, requireSameStack, type StackRef, stackRefOf } from './stack-ref.js';
import { StackPower } from './stack-power.js';
import { RollbackWorkflow } from './rollback-workflow.js';

/** The description of each operation, and the request below a service that the caller must be allowed. */
const ACTIONS = {
  start: ['Starting stack', 'PUT', 'state'],
  stop: ['Stopping stack', 'PUT', 'state'],
  update: ['Updating stack', 'POST', 'rebuild'],
  rollback: ['Rolling back stack', 'PUT'],
  move: ['Moving stack', 'POST'],
} as const;

/** What `incus stack` does to a whole stack. */
@Injectable()
export class StackActions {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(StackOperations) private readonly runs: StackOperations,
    @Inject(ApplyWorkflow) private readonly applying: ApplyWorkflow,
    @Inject(StackPower) private readonly power: StackPower,
    @Inject(RollbackWorkflow) private readonly rollbacks: RollbackWorkflow,
    @Inject(StackMoves) private readonly moves: StackMoves,
  ) {}

  /** @throws Fault `not-found`, `forbidden` */
  async begin(caller: Caller, name: string, { action, member = '', id = 0, snapshot = '' }: StackPost): Promise<Operation> {
    if (member !== '' && action !== 'move') throw invalid(`The action ${quote(action)} takes no member`);
    if (snapshot !== '' && action !== 'rollback') throw invalid(`The action ${quote(action)} takes no snapshot`);
    const [description, method, ...below] = ACTIONS[action];
    const instances = (await this.store.read((view) => objectsOfStack(view, caller, name))).filter(({ kind }) => kind === 'instance');
    if (instances.length === 0) throw invalid(`Stack ${quote(name)} is down. Apply its file again, or run "incus stack up"`);
    for (const one of instances) this.store.readNow((view) => demandRequest(view, caller, method, objectUrl(one, ...below)));
    const stack = this.store.readNow((view) => stackRefOf(view, caller.project, name, { id, snapshot }));
    return this.runs.begin(caller, { description }, (run) => {
      if (action === 'move') return this.moves.run(run, stack, member);
      if (action === 'rollback') return this.rollbacks.run(run, stack);
      return action === 'update' ? this.update(run, stack) : this.power[action](run, stack);
    });
  }

  /** @throws Fault `not-found`, `forbidden` */
  async beginDown(caller: Caller, name: string, withVolumes: boolean, id: number): Promise<Operation> {
    const doomed = (await this.store.read((view) => objectsOfStack(view, caller, name))).filter(
      ({ kind }) => withVolumes || kind !== 'volume',
    );
    if (doomed.length === 0 && !withVolumes) throw invalid(`Stack ${quote(name)} is down already. Its volumes and files go with --volumes`);
    for (const one of doomed) this.store.readNow((view) => demandRequest(view, caller, 'DELETE', objectUrl(one)));
    const stack = this.store.readNow((view) => stackRefOf(view, caller.project, name, { id, snapshot: '' }));
    return this.runs.begin(caller, { description: 'Taking down stack' }, (run) =>
      this.applying.run(run, stack.set, async (held) => {
        requireSameStack(stack, held);
        if (!withVolumes) servicesIn(this.store, held).forEach(requireDataOnVolumes);
        const post = { set: stack.set, prune: true, merge: true, objects: [], discard: doomed.map(applyTitle) };
        return { post, facts: { keepsVolumes: !withVolumes }, goesDown: true };
      }),
    );
  }

  private update(run: Run, stack: StackRef): Promise<void> {
    return this.applying.run(run, stack.set, async (held) => {
      requireSameStack(stack, held);
      const objects = await Promise.all(servicesIn(this.store, held).map((service) => withNewestImage(run, service)));
      return { post: { set: stack.set, objects, prune: false, merge: true, discard: [] }, facts: { isPartial: true } };
    });
  }
}

/** A service that is stopped gets its new image, and stays stopped. */
async function withNewestImage(run: Run, { object, instance }: Service): Promise<ApplyObject> {
  if (object.source === null) run.note(`The image of ${object.name} came from no registry, so it is not updated`);
  const isStopped = object.state !== 'once' && !isBetweenRestarts(instance.config) && (await stateOf(run, object)).status === 'Stopped';
  return { ...object, pull: 'always', state: isStopped ? 'stopped' : object.state };
}

/** A stack of release 0.2.0 has the `VOLUME`s of its images on its root disks. @throws Fault `invalid` */
function requireDataOnVolumes({ instance }: Service): void {
  const paths = unkeptPaths(instance).join(', ');
  if (paths !== '')
    throw invalid(
      `Nothing was changed. Instance ${quote(instance.name)} keeps data in ${paths}, which is on no volume. Apply the file again, which moves it to one, or give it up with --volumes`,
    );
}
