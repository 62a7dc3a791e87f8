import { randomUUID } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import type { InstanceMove } from '@incus/db/repositories/instances/instance-moves.repository.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { StoreOf } from '../../../core/store.port.js';
import { ConfigChecks } from '../../admission/config-checks.js';
import { InstanceRuntime } from '../../core/instance-runtime.js';
import type { MemoryWish } from '../../../core/keeps-memory.js';
import { ClusterCpus } from '../../placement/cluster-cpus.service.js';
import { type Changes, planRelocation, type Relocation } from '../../placement/relocation-plan.js';
import { SpecBuilder } from '../../spec/spec-builder.js';
import type { Caller } from '../../../core/access/caller.js';
import type { Change, ChangeDetails } from '../../../core/changes/participant.js';
import { refuseDependentDisks } from '../../../storage/core/dependent-rules.js';
import { HostPaths } from '../../devices/host-paths.js';
import { warnOfLiftedEgress } from '../../core/lifted-egress.js';

export interface MoveOptions extends Changes {
  /** What happens to a running instance: it is refused (the default); stopped, moved and started again; or migrated live. */
  readonly whileRunning?: 'refuse' | 'restart' | 'live';
  /** For `restart`: a container with `migration.stateful` is stopped with its memory, and resumes from it. */
  readonly memory?: MemoryWish | undefined;
  /** The volumes are sent before a running instance is stopped, and then only their last changes. */
  readonly isRefresh?: boolean;
  readonly signal?: AbortSignal;
  /** Gets the bytes that the current step has transferred. */
  readonly onProgress?: (bytes: number) => void;
}

/** One attempt to move an instance. */
export interface PlannedMove {
  /** Before the move. */
  readonly instance: InstanceRecord;
  readonly plan: Relocation;
  readonly move: InstanceMove;
  readonly target: NodeRecord;
  /** `local`: to another pool, project or name on this member. `rows-only`: a stopped instance on shared storage. */
  readonly route: 'local' | 'rows-only' | 'transfer';
  /** The instance runs, and keeps running. */
  readonly isLive: boolean;
  /** The target sees the volume. */
  readonly isShared: boolean;
  /** Snapshots that the move leaves out. A shared volume is not copied, so they arrive, and the target deletes them. */
  readonly unwanted: readonly string[];
  readonly onProgress: (bytes: number) => void;
}

/** A move as the participants see it. */
export const moveOf = (
  caller: Caller | undefined,
  object: InstanceRecord,
  to: ChangeDetails['move']['to'],
  withSnapshots = true,
): Change<'instance', 'move'> => ({
  ...{ kind: 'instance', action: 'move' },
  ...{ object, caller, to, withSnapshots },
});

/** Without replication, dependent volumes follow only a stopped instance on its member. @throws Fault */
export function requireMovableDependents({ devices }: InstanceRecord, isStoppedAndLocal: boolean): void {
  if (!isStoppedAndLocal)
    refuseDependentDisks(devices, 'be moved like this', 'Stop it, and change only its member, or only its pool and project');
}

/** Validates the instance as it will be after a move, and chooses the route. */
@Injectable()
export class MovePlanner {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(ConfigChecks) private readonly checks: ConfigChecks,
    @Inject(ClusterCpus) private readonly cpus: ClusterCpus,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  /** Must be called while holding the instance's lock. @throws Fault */
  async plan(instance: InstanceRecord, target: NodeRecord, options: MoveOptions): Promise<PlannedMove> {
    const wanted = await this.validate(instance, target, options);
    const move: InstanceMove = { instanceId: instance.id, targetNodeId: target.id, token: randomUUID() };
    const isInPlace = wanted.from.pool === wanted.to.pool && wanted.from.key === wanted.to.key;
    const isLocal = target.id === this.thisMember.id;
    const isShared = !isLocal && isInPlace && this.specs.isShared(instance);
    const keepsSnapshots = isShared && options.instanceOnly === true;
    const plan = keepsSnapshots ? await this.validate(instance, target, { ...options, instanceOnly: false }) : wanted;
    const unwanted = keepsSnapshots ? plan.snapshots.map(({ name }) => name) : [];
    const isLive = this.runtime.isRunning(instance.id);
    if (isLive && !isLocal) await this.cpus.requireFit(instance, target);
    const route = isLocal ? 'local' : isShared && !isLive ? 'rows-only' : 'transfer';
    return { instance, plan, move, target, route, isLive, isShared, unwanted, onProgress: options.onProgress ?? (() => undefined) };
  }

  /** A different project or different profiles may lack the instance's egress list. */
  warnOfPolicy(caller: Caller | undefined, { instance, plan }: PlannedMove): void {
    this.store.readNow((view) => warnOfLiftedEgress(view, caller, instance, plan.after));
  }

  /** @throws Fault if the instance cannot be what the move makes of it */
  async validate(instance: InstanceRecord, target: NodeRecord, options: MoveOptions): Promise<Relocation> {
    const plan = await HostPaths.during((paths) =>
      this.store.readNow((view) =>
        planRelocation(view, instance, this.specs.volumeOf(instance), { ...options, nodeId: target.id }, this.checks, paths),
      ),
    );
    await this.checks.raw(plan.after, { config: instance.expandedConfig, devices: instance.expandedDevices });
    return plan;
  }
}
