import { Inject, Injectable } from '@nestjs/common';
import { Fault, faultFrom, messageOf, notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { InstancePost } from '@incus/api/instances/instance.js';
import type { Operation as OperationRecord } from '@incus/api/server/operation.js';
import { findInstanceById, type InstanceRecord, updateInstance } from '@incus/db/repositories/instances/instances.repository.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store } from '@incus/db/store/store.js';
import type { Caller } from '../../../core/access/caller.js';
import type { MemberRequest } from '../../../core/member/member-client.js';
import { type Peers, PeersOf } from '../../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { Retries } from '../../../core/retries.js';
import { StoreOf } from '../../../core/store.port.js';
import { InstanceRuntime } from '../../core/instance-runtime.js';
import { PLAIN_START } from '../../lifecycle/power-actions.js';
import { resumeOrBoot } from '../../lifecycle/resume-or-boot.js';
import { SpecBuilder } from '../../spec/spec-builder.js';
import { MoveRestarts } from './move-restarts.js';
import { isUnanswered } from '../../../core/member/unanswered.js';

/** The target's start may include a snapshot. */
const START_MS = 600_000;
const LATE_START_PAUSE_MS = 5_000;

type WayBack = Pick<InstancePost, 'refresh'>;

/** Completes a move on the new member: starts the instance, or moves it back if it does not start there, and deletes unwanted snapshots. */
@Injectable()
export class TargetStart {
  /** Only a start that was not answered is repeated. The target logs the error of any other. */
  private readonly lateStarts = new Retries<number>(() => undefined);

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(MoveRestarts) private readonly restarts: MoveRestarts,
    @PeersOf private readonly peers: Peers,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  /**
   * @param before The instance before the move. @param how.mayBoot A container that does not resume there boots there.
   * @throws Fault if it does not start on the target
   */
  async startOrTakeBack(
    caller: Caller | undefined,
    before: InstanceRecord,
    target: NodeRecord,
    { signal, mayBoot }: { readonly signal: AbortSignal; readonly mayBoot: boolean },
    wayBack: WayBack = {},
  ): Promise<void> {
    await this.startThere(caller, before.id, target, mayBoot).catch(async (error: unknown) => {
      if (isUnanswered(error)) throw this.startLater(before.id, target, error);
      await this.takeBack(caller, before, target, signal, wayBack).catch((cause: unknown) => {
        throw new Fault('internal', `${messageOf(error)}. Moving it back also failed: ${messageOf(cause)}`, {}, { cause });
      });
      throw error;
    });
  }

  /** The caller's right to move the instance without these snapshots has been checked. @throws Fault */
  async deleteSnapshots(instance: InstanceRecord, target: NodeRecord, names: readonly string[]): Promise<void> {
    for (const name of names) {
      const path = pathOf(instance, `/snapshots/${encodeURIComponent(name)}`);
      await this.askFor(target, { method: 'DELETE', path }, undefined).catch((error: unknown) => {
        throw faultFrom(
          `Instance "${instance.name}" has moved to member "${target.name}", but still has snapshot "${name}". Delete it`,
          error,
        );
      });
    }
  }

  private async startThere(caller: Caller | undefined, id: number, target: NodeRecord, mayBoot: boolean): Promise<void> {
    const instance = await this.store.read((view) => findInstanceById(view, id));
    if (instance === undefined) throw notFound('Instance not found', coded('no-instance'));
    const start = (stateful: boolean): Promise<void> =>
      this.askFor(target, { method: 'PUT', path: pathOf(instance, '/state'), body: { ...PLAIN_START, stateful } }, caller);
    const started = instance.stateful && mayBoot ? resumeOrBoot(caller, instance, start) : start(instance.stateful);
    await started.catch((error: unknown) => {
      throw faultFrom(`The instance does not start on cluster member "${target.name}"`, error);
    });
  }

  /** A member that does not answer cannot give the instance back either. @returns What to tell the caller. */
  private startLater(id: number, target: NodeRecord, cause: unknown): Fault {
    const read = (): InstanceRecord | undefined => this.store.readNow((view) => findInstanceById(view, id));
    const lastUsedAt = read()?.lastUsedAt;
    const start = async (): Promise<void> => {
      const now = read();
      // It has been started, stopped or moved since.
      if (now?.nodeId !== target.id || now.lastUsedAt !== lastUsedAt || now.config['volatile.last_state.power'] !== 'RUNNING') return;
      await this.startThere(undefined, id, target, true).catch((error: unknown) =>
        isUnanswered(error) ? Promise.reject(error) : undefined,
      );
    };
    this.lateStarts.later(id, start, LATE_START_PAUSE_MS);
    const message = `The move is saved but not in effect: the instance starts when member "${target.name}" answers again`;
    return new Fault('unknown-outcome', `${message}. ${messageOf(cause)}`, {}, { cause });
  }

  /** Moves the instance back, restores its configuration and starts it here. */
  private async takeBack(
    caller: Caller | undefined,
    before: InstanceRecord,
    from: NodeRecord,
    signal: AbortSignal,
    wayBack: WayBack,
  ): Promise<void> {
    const there = await this.store.read((view) => findInstanceById(view, before.id));
    if (there === undefined) throw notFound('Instance not found', coded('no-instance'));
    const { pool } = this.specs.volumeOf(before);
    const body = {
      ...wayBack,
      name: before.name,
      migration: true,
      live: false,
      pool: this.specs.volumeOf(there).pool === pool ? '' : pool,
    };
    const path = `${pathOf(there)}&target=${encodeURIComponent(this.thisMember.name)}`;
    await this.askFor(from, { method: 'POST', path, body }, caller);
    await this.store.transaction((tx) => updateInstance(tx, before.id, effectiveProject(tx, before.project, 'profiles'), before));
    await this.runtime.exclusive(before.id, 'start', () => this.restarts.startHere(caller, before.id, signal));
  }

  private async askFor(node: NodeRecord, request: MemberRequest, caller: Caller | undefined): Promise<void> {
    const begun = await this.peers.ask<OperationRecord>(node, { ...request, timeoutMs: START_MS }, caller);
    await this.peers.ended(node, begun, caller);
  }
}

const pathOf = ({ name, project }: InstanceRecord, below = ''): string =>
  `/1.0/instances/${encodeURIComponent(name)}${below}?project=${encodeURIComponent(project)}`;
