import { Inject, Injectable } from '@nestjs/common';
import { Fault, invalid, notImplemented } from '@incus/base/fault.js';
import type { ClusterMemberStatePost } from '@incus/api/cluster/cluster.js';
import { quote } from '@incus/api/values/go-text.js';
import { findEvacuation } from '@incus/db/repositories/cluster/nodes-evacuations.repository.js';
import { findNodeById, getNode, type NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { instanceBackups } from '@incus/db/repositories/storage/exports.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { Evacuation, InstancePlan } from '@incus/scheduler/evacuation.js';
import type { Caller } from '../../core/access/caller.js';
import { MembersService } from '../members/members.service.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { Log } from '../../core/log.js';
import type { Operation } from '../../core/operations/operation.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { StoreOf } from '../../core/store.port.js';
import { asMode, Evacuator } from './evacuator.js';
import { patiently } from './patience.js';
import { RETIREMENT } from './retirement-mode.js';

function withExportsNamed(view: View, plan: InstancePlan): InstancePlan {
  const isKept = plan.steps.some(({ kind }) => kind === 'move') && instanceBackups.list(view, plan.instance.id).length > 0;
  return isKept ? { ...plan, reason: 'its move will fail, because it has exports on this member. Download and delete them' } : plan;
}

/** `POST /1.0/cluster/members/{name}/state`: checks the request, and runs it as an operation on the member itself. One at a time. */
@Injectable()
export class EvacuationService {
  private isBusy = false;

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(MembersService) private readonly members: MembersService,
    @Inject(OperationsService) private readonly operations: OperationsService,
    @Inject(Evacuator) private readonly evacuator: Evacuator,
    @Log private readonly log: Log,
  ) {}

  /** Goes on with what the end of the daemon interrupted. */
  start(): void {
    if (!this.thisMember.isClustered) return;
    void this.resume().catch((error: unknown) => this.log.error({ err: error }, 'could not resume evacuation'));
  }

  async change(caller: Caller | undefined, name: string, post: ClusterMemberStatePost): Promise<Operation> {
    this.members.requireClustered();
    const node = await this.store.read((view) => getNode(view, name));
    // Whoever asks gets here by way of the router, unless the member was renamed meanwhile.
    if (node.id !== this.thisMember.id) throw new Fault('unavailable', `This server is not member ${JSON.stringify(name)}`);
    if (post.action === 'evacuate') return this.evacuate(caller, node, post.mode && asMode(post.mode));
    if (post.action === 'restore') return this.restore(caller, node, post.mode);
    throw invalid(`Unknown action ${JSON.stringify(post.action)}`);
  }

  /** Moves all instances off this member, as a part of `operation`. @throws Fault */
  async retire(caller: Caller, operation: Operation): Promise<void> {
    const node = await this.store.read((view) => getNode(view, this.thisMember.name));
    this.claim();
    await this.evacuator.evacuate(caller, node, RETIREMENT, operation, caller.signal).finally(() => {
      this.isBusy = false;
    });
  }

  /** What an evacuation would do, for people to look at. @throws Fault */
  async planFor(name: string, mode: string): Promise<Evacuation> {
    this.members.requireClustered();
    const node = await this.store.read((view) => getNode(view, name));
    const { plans, unsupported } = await this.evacuator.plan(node, asMode(mode), false);
    return { plans: this.store.readNow((view) => plans.map((plan) => withExportsNamed(view, plan))), unsupported };
  }

  private async evacuate(caller: Caller | undefined, node: NodeRecord, mode: string): Promise<Operation> {
    const { unsupported } = await this.evacuator.plan(node, mode, false);
    if (unsupported[0] !== undefined)
      throw notImplemented(`${unsupported[0].what} (instance ${JSON.stringify(unsupported[0].instance.name)})`);
    return this.begin(caller, 'Evacuating cluster member', (operation, signal) =>
      this.evacuator.evacuate(caller, node, mode, operation, signal),
    );
  }

  /** @param mode `skip`: no instance is started or brought back. A later restore still brings them back. */
  private restore(caller: Caller | undefined, node: NodeRecord, mode: string): Operation {
    if (mode !== '' && mode !== 'skip') throw invalid(`Invalid restore mode ${quote(mode)}: the only one is "skip"`);
    return this.begin(caller, 'Restoring cluster member', (operation, signal) =>
      this.evacuator.restore(caller, node, mode, operation, signal),
    );
  }

  private async resume(): Promise<void> {
    const { id } = this.thisMember;
    const found = await patiently(() => this.store.read((view) => ({ node: findNodeById(view, id), record: findEvacuation(view, id) })));
    if (found.node === undefined || found.record === undefined) return;
    this.log.info({ kind: found.record.kind }, 'resuming interrupted work');
    const { node, record } = found;
    const operation =
      record.kind === 'evacuate' ? await this.evacuate(undefined, node, record.mode) : this.restore(undefined, node, record.mode);
    await operation.done;
  }

  private claim(): void {
    if (this.isBusy) throw new Fault('conflict', 'The cluster member is already being evacuated or restored');
    this.isBusy = true;
  }

  private begin(
    caller: Caller | undefined,
    description: string,
    run: (operation: Operation, signal: AbortSignal) => Promise<void>,
  ): Operation {
    this.claim();
    return this.operations.begin(caller, {
      description,
      project: '',
      run: (operation, signal) =>
        run(operation, signal).finally(() => {
          this.isBusy = false;
        }),
    });
  }
}
