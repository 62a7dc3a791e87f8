import { Inject, Injectable } from '@nestjs/common';
import { invalid, notFound } from '@incus/base/fault.js';
import { isBetweenRestarts } from '@incus/api/instances/restart-policy.js';
import { applyTitle } from '@incus/api/server/apply.js';
import { STACK_SET_PREFIX, type StackPost } from '@incus/api/server/stack.js';
import { quote } from '@incus/api/values/go-text.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../access/caller.js';
import type { Operation } from '../operations/operation.js';
import { StoreOf } from '../store.port.js';
import { markPrefix, objectUrl } from '../apply/core/object-names.js';
import { demandRequest, mayRequest } from '../apply/core/request-rights.js';
import { objectsOfSets, type SetObject } from '../apply/core/set-objects.js';
import { startSteps, stopStep } from '../apply/kinds/instance-steps.js';
import { Applier } from '../apply/applier.js';
import type { HeldSet } from '../apply/run/set-locks.js';
import { type Run, SetRuns } from '../apply/run/set-runs.js';
import { stateOf } from '../apply/updates/checkpoint-requests.js';
import { StackMoves } from './stack-moves.js';
import type { Service } from '../apply/updates/stack-services.js';
import { StackUpdates } from '../apply/updates/stack-updates.js';
import { StackRollback } from '../apply/updates/stack-rollback.js';
import { servicesIn } from '../apply/updates/checkpoint-objects.js';
import { unkeptPaths } from '../instances/oci/image-volumes.js';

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
    @Inject(SetRuns) private readonly runs: SetRuns,
    @Inject(Applier) private readonly applier: Applier,
    @Inject(StackUpdates) private readonly updates: StackUpdates,
    @Inject(StackRollback) private readonly rollbacks: StackRollback,
    @Inject(StackMoves) private readonly moves: StackMoves,
  ) {}

  /** @throws Fault `not-found`, `forbidden` */
  async begin(caller: Caller, name: string, { action, member = '' }: StackPost): Promise<Operation> {
    if (member !== '' && action !== 'move') throw invalid(`The action ${quote(action)} takes no member`);
    const [description, method, ...below] = ACTIONS[action];
    const instances = (await this.objects(caller, name)).filter(({ kind }) => kind === 'instance');
    if (instances.length === 0) throw invalid(`Stack ${quote(name)} is down. Apply its file again`);
    for (const one of instances) this.store.readNow((view) => demandRequest(view, caller, method, objectUrl(one, ...below)));
    return this.locked(caller, name, description, (run, held) =>
      action === 'move' ? this.moves.move(run, held, servicesIn(this.store, held), member) : this[action](run, held),
    );
  }

  /** @throws Fault `not-found`, `forbidden` */
  async beginDown(caller: Caller, name: string, withVolumes: boolean): Promise<Operation> {
    const doomed = (await this.objects(caller, name)).filter(({ kind }) => withVolumes || kind !== 'volume');
    if (doomed.length === 0) throw invalid(`Stack ${quote(name)} is down already. Its volumes go with --volumes`);
    for (const one of doomed) this.store.readNow((view) => demandRequest(view, caller, 'DELETE', objectUrl(one)));
    return this.locked(caller, name, 'Taking down stack', async (run, held) => {
      if (!withVolumes) servicesIn(this.store, held).forEach(requireDataOnVolumes);
      const post = { set: held.record.name, prune: true, merge: true, objects: [], discard: doomed.map(applyTitle) };
      await this.applier.apply(run, held, post, { keepsVolumes: !withVolumes });
      await this.updates.close(run, held, { isOutdated: true });
    });
  }

  private locked(caller: Caller, name: string, description: string, work: (run: Run, held: HeldSet) => Promise<void>): Operation {
    return this.runs.begin(caller, { description }, (run) =>
      this.runs.locked(run, STACK_SET_PREFIX + name, async (held) => {
        await this.updates.clearAway(run, held);
        await work(run, held);
      }),
    );
  }

  /** Run-once services run again, as with Compose. */
  private async start(run: Run, held: HeldSet): Promise<void> {
    for (const { object } of servicesIn(this.store, held)) for (const step of startSteps(object)) await run.steps.take(step);
  }

  private async stop(run: Run, held: HeldSet): Promise<void> {
    for (const { object, instance } of servicesIn(this.store, held).toReversed()) await run.steps.take(stopStep(object, instance));
  }

  /** A service that is stopped gets its new image, and stays stopped. */
  private async update(run: Run, held: HeldSet): Promise<void> {
    const objects = await Promise.all(
      servicesIn(this.store, held).map(async ({ object, instance }) => {
        if (object.source === null) run.note(`The image of ${object.name} came from no registry, so it is not updated`);
        const isStopped =
          object.state !== 'once' && !isBetweenRestarts(instance.config) && (await stateOf(run, object)).status === 'Stopped';
        return { ...object, pull: 'always', state: isStopped ? 'stopped' : object.state } as const;
      }),
    );
    await this.applier.update(run, held, objects);
  }

  private async rollback(run: Run, held: HeldSet): Promise<void> {
    const { open, last } = held.record.checkpoints;
    const checkpoint = open ?? last;
    if (checkpoint === undefined)
      throw invalid('The stack has no update to roll back, or its project allowed no snapshots. To change it, apply the earlier file');
    run.note(await this.rollbacks.run(run, held, checkpoint, { savesRoots: true }));
  }

  /** All, also those that the caller does not see. @throws Fault `not-found` if it sees none */
  private objects(caller: Caller, name: string): Promise<SetObject[]> {
    return this.store.read((view) => {
      const objects = objectsOfSets(view, markPrefix(caller.project, STACK_SET_PREFIX + name));
      if (!objects.some((one) => mayRequest(view, caller, 'GET', one))) throw notFound(`Stack ${quote(name)} not found`);
      return objects;
    });
  }
}

/** A stack of release 0.2.0 has the `VOLUME`s of its images on its root disks. @throws Fault `invalid` */
function requireDataOnVolumes({ instance }: Service): void {
  const paths = unkeptPaths(instance).join(', ');
  if (paths !== '')
    throw invalid(
      `Nothing was changed. Instance ${quote(instance.name)} keeps data in ${paths}, which is on no volume. Apply the file again, which moves it to one, or give it up with --volumes`,
    );
}
