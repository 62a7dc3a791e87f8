import { Inject, Injectable } from '@nestjs/common';
import { conflict } from '@incus/base/fault.js';
import { Locks } from '@incus/base/locks.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { GuestLeases } from '../core/guest-leases.js';
import { ReplicaErrors } from '../core/replica-errors.js';
import { CopySender, type SendOptions } from './copy-sender.js';
import { ReplicaRows } from './replica-rows.js';

/** Runs one update. @returns The mark of the new copy. */
export type Update = (options: SendOptions) => Promise<string>;

/** Every update of a copy goes through here: one at a time for each copy, with its error recorded. */
@Injectable()
export class CopyUpdates {
  private readonly locks = new Locks();

  constructor(
    @Inject(ReplicaRows) private readonly rows: ReplicaRows,
    @Inject(CopySender) private readonly sender: CopySender,
    @Inject(ReplicaErrors) private readonly errors: ReplicaErrors,
    @Inject(GuestLeases) private readonly leases: GuestLeases,
  ) {}

  /** @returns The mark of the new copy. */
  update(instanceId: number, target: NodeRecord, options: SendOptions): Promise<string> {
    return this.locks.run(`${instanceId}/${target.id}`, () => this.send(instanceId, target, options));
  }

  /** During `work` the target keeps a copy, whatever the configuration says, and no other update of that copy runs. */
  async forMove<T>(instanceId: number, target: NodeRecord, work: (update: Update, sendsInAdvance: boolean) => Promise<T>): Promise<T> {
    const { moveTargets } = this.rows;
    if (moveTargets.has(instanceId)) throw conflict('The instance is being moved already');
    moveTargets.set(instanceId, target.id);
    try {
      return await this.locks.run(`${instanceId}/${target.id}`, async () =>
        work((options) => this.send(instanceId, target, options), await this.sender.sendsInAdvance(await this.rows.align(instanceId))),
      );
    } finally {
      moveTargets.delete(instanceId);
    }
  }

  private async send(instanceId: number, target: NodeRecord, options: SendOptions): Promise<string> {
    const plan = await this.rows.align(instanceId);
    const row = plan.replicas.find(({ nodeId }) => nodeId === target.id);
    if (row === undefined) throw conflict(`Cluster member "${target.name}" no longer keeps a copy of the instance`);
    if (row.state !== 'copy')
      throw conflict(
        `Cluster member "${target.name}" still has the volumes from when the instance was there${row.error ? `: ${row.error}` : ''}`,
      );
    try {
      return await this.sender.send(plan, target, { ...options, aroundCommit: (commit) => this.leases.forCommit(instanceId, commit) });
    } catch (error) {
      if (!options.signal.aborted) await this.errors.record(row.id, error);
      throw error;
    }
  }
}
