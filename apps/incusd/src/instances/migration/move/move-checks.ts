import { Inject, Injectable } from '@nestjs/common';
import { invalid, notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { InstancePost } from '@incus/api/instances/instance.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { findNodeById, getNode, type NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { isWitness, witnessHoldsNo } from '@incus/db/repositories/cluster/witnesses.js';
import { instanceMoved } from '../../../core/member/instance-moved.js';
import { type Peers, PeersOf } from '../../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { StoreOf } from '../../../core/store.port.js';
import { ForeignObjects } from '../../../storage/core/foreign-objects.port.js';
import { InstanceRuntime } from '../../core/instance-runtime.js';
import { keepsMemory } from '../../../core/keeps-memory.js';
import { refuseProtectedStart } from '../../core/security-keys.js';
import { SpecBuilder } from '../../spec/spec-builder.js';
import { LiveMoves } from '../live/live-moves.service.js';
import { type MoveOptions, moveOf } from './move-planner.js';
import { Participants } from '../../../core/changes/participants.js';
import { againAfterRename } from '../../core/renamed-references.js';

/** Refuses moves that cannot work, before the instance is stopped or anything is copied. */
@Injectable()
export class MoveChecks {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(LiveMoves) private readonly live: LiveMoves,
    @ForeignObjects private readonly foreign: ForeignObjects,
    @PeersOf private readonly peers: Peers,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(Participants) private readonly participants: Participants,
  ) {}

  againAfterRename(id: number, { signal }: MoveOptions, move: () => Promise<void>): Promise<void> {
    return againAfterRename(this.store, [id], signal, move);
  }

  /** @throws Fault `invalid` for a request that needs a stopped instance */
  checkRequest(instance: InstanceRecord, post: InstancePost, target: string, newName: string): void {
    if (post.refresh === true && post.live) throw invalid("Refresh migration can't be used with a stateful migration");
    if (post.refresh === true && target === '') throw invalid('Refresh migration needs a different cluster member as its target');
    const isMoved = post.pool !== '' || post.project !== '' || target !== '';
    if (!isMoved || !this.runtime.isRunning(instance.id)) return;
    if (!post.live && target === '') throw invalid('Instance must be stopped to be moved statelessly', coded('instance-running'));
    if (post.pool !== '' && post.live && instance.type === 'container')
      throw invalid('Storage pool change supported only by virtual-machines. Stop the container first');
    if (post.project !== '') throw invalid('Instance must be stopped to be moved across projects', coded('instance-running'));
    if (newName !== '') throw invalid('Instance must be stopped to change their names', coded('instance-running'));
    if (!post.live) return;
    if ([post.Config, post.Devices, post.Profiles].some((changes) => Object.keys(changes ?? {}).length > 0))
      throw invalid('Instance must be stopped to be changed while it moves', coded('instance-running'));
    if (instance.type !== 'container') return this.live.check(instance, { isHere: target === '' });
    if (!keepsMemory(instance))
      throw invalid('Live migration requires migration.stateful to be set to true. Use --stateless to stop, move and start the instance');
  }

  /** @throws Fault if the instance cannot move to this member now */
  checkTarget(instance: InstanceRecord, target: NodeRecord, options: MoveOptions = {}): void {
    if (isWitness(target)) throw witnessHoldsNo(target.name, 'instances');
    const { project = instance.project, name = instance.name, pool = this.specs.volumeOf(instance).pool, instanceOnly = false } = options;
    const move = moveOf(undefined, instance, { pool, project, name, nodeId: target.id }, !instanceOnly);
    this.store.readNow((view) => this.participants.check(view, move));
    const { whileRunning = 'refuse' } = options;
    if (this.runtime.isRunning(instance.id) && whileRunning === 'refuse')
      throw invalid('Instance must be stopped to be moved statelessly', coded('instance-running'));
    if (this.runtime.isRunning(instance.id) && whileRunning === 'restart') refuseProtectedStart(instance);
    if (this.runtime.isRunning(instance.id) && whileRunning === 'live')
      this.live.check(instance, { isHere: target.id === this.thisMember.id });
    if (!this.peers.isReachable(target)) throw invalid('Target cluster member is offline');
  }

  /** Repeats the checks while holding the instance's lock. @returns The instance as it is now. */
  async checkLocked(id: number, target: NodeRecord, options: MoveOptions): Promise<InstanceRecord> {
    const instance = await this.current(id);
    this.checkTarget(instance, target, options);
    // A volume that members share stays in place.
    if (target.id === this.thisMember.id || !this.specs.isShared(instance))
      await this.foreign.check(this.specs.volumeOf(instance), { action: 'move' });
    return instance;
  }

  /** @param name Also the name of a server that is not clustered. @throws Fault `not-found` */
  member(name: string): Promise<NodeRecord> {
    return this.store.read(
      (view) => (name === this.thisMember.name ? findNodeById(view, this.thisMember.id) : undefined) ?? getNode(view, name),
    );
  }

  /** @throws Fault unless the instance is on this member */
  async current(id: number): Promise<InstanceRecord> {
    const instance = await this.store.read((view) => findInstanceById(view, id));
    if (instance === undefined) throw notFound('Instance not found', coded('no-instance'));
    if (instance.nodeId !== this.thisMember.id) throw instanceMoved();
    return instance;
  }
}
