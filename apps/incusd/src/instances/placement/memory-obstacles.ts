import { Inject, Injectable } from '@nestjs/common';
import { quote } from '@incus/api/values/go-text.js';
import { type Fault, invalid, messageOf } from '@incus/base/fault.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { instructionFlags, unfitFlags } from '@incus/drivers/host/resources/instruction-flags.js';
import { savesProcesses } from '@incus/drivers/instance/capabilities/process-saving.js';
import type { MemoryWish } from '../../core/keeps-memory.js';
import type { MemoryReport } from '../../core/member/internal-calls.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { IdMaps } from '../id-maps/id-maps.js';
import { runningSpec } from '../spec/running-spec.js';
import { SpecBuilder } from '../spec/spec-builder.js';

/** The first answer of a member includes its trial of CRIU. */
const WAIT_MS = 150_000;
const FLAGS_SHOWN = 5;

export const cannotMove = (obstacle: string, wish: MemoryWish): Fault =>
  invalid(
    `The container cannot move with its memory: ${obstacle}${wish === 'required' ? '. To restart it on the target, use --stateless' : ''}`,
  );

export interface MemoryOutlook {
  /** Why the container cannot be saved. */
  readonly obstacle: string | undefined;
  /** By name, the members that cannot resume it. Each reason is the rest of a sentence that begins with that name. */
  readonly refusals: ReadonlyMap<string, string>;
}

/** Says beforehand what keeps running containers from taking their memory along. */
@Injectable()
export class MemoryObstacles {
  constructor(
    @StoreOf private readonly store: Store,
    @PeersOf private readonly peers: Peers,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(IdMaps) private readonly idMaps: IdMaps,
  ) {}

  /** About this member, and those containers among `ids` that run here. */
  async report(ids: readonly number[]): Promise<MemoryReport> {
    const driver = this.runtime.allDrivers.find(savesProcesses);
    if (driver === undefined) return { obstacle: 'its driver cannot save containers', cpuFlags: [], containers: {} };
    const idmap = this.idMaps.of('container', {});
    const obstacle = await driver.hostStateObstacle(idmap);
    const containers: Record<string, string | undefined> = {};
    const examine = async (instance: InstanceRecord): Promise<void> => {
      const spec = await runningSpec(this.runtime, this.specs, instance);
      containers[instance.id] = spec.type === 'container' ? await driver.stateObstacle(spec) : undefined;
    };
    const records = this.store.readNow((view) => ids.flatMap((id) => (this.runtime.isRunning(id) && findInstanceById(view, id)) || []));
    await Promise.all(records.map((one) => examine(one).catch((error: unknown) => (containers[one.id] = messageOf(error)))));
    return { obstacle, cpuFlags: instructionFlags(), idmap: JSON.stringify(idmap), containers };
  }

  /** Asks each member once. @returns By the ID of each container. */
  async outlooks(containers: readonly InstanceRecord[], targets: readonly NodeRecord[]): Promise<ReadonlyMap<number, MemoryOutlook>> {
    if (containers.length === 0) return new Map();
    const members = new Set([...containers.map(({ nodeId }) => nodeId), ...targets.map(({ id }) => id)]);
    const idsOn = (member: number): number[] => containers.filter(({ nodeId }) => nodeId === member).map(({ id }) => id);
    const reports = new Map(await Promise.all([...members].map(async (id) => [id, await this.ask(id, idsOn(id))] as const)));
    const outlookOf = ({ id, nodeId }: InstanceRecord): MemoryOutlook => {
      const source = reports.get(nodeId);
      const reasons = targets.map(({ id: target, name }) => [name, refusalOf(source, reports.get(target))] as const);
      const refusals = new Map(reasons.flatMap(([name, reason]) => (reason === undefined ? [] : [[name, reason] as const])));
      return { obstacle: source?.containers[id] ?? source?.obstacle, refusals };
    };
    return new Map(containers.map((container) => [container.id, outlookOf(container)]));
  }

  /** @param target Undefined for a container that stays on its member. @returns A text that follows a colon. */
  async of(container: InstanceRecord, target?: NodeRecord): Promise<string | undefined> {
    const { obstacle, refusals } = (await this.outlooks([container], target === undefined ? [] : [target])).get(container.id) ?? {};
    const [refusal] = refusals ?? [];
    return obstacle ?? (refusal && `member ${quote(refusal[0])} ${refusal[1]}`);
  }

  private async ask(memberId: number, ids: number[]): Promise<MemoryReport> {
    const failed = (obstacle: string): MemoryReport => ({ obstacle, cpuFlags: [], containers: {} });
    if (memberId === this.thisMember.id) return this.report(ids);
    const node = this.peers.find(memberId);
    if (node === undefined || !this.peers.isReachable(node)) return failed('it does not answer');
    return this.peers.call(node, 'memoryObstacles', { ids }, { timeoutMs: WAIT_MS }).catch((error: unknown) => failed(messageOf(error)));
  }
}

function refusalOf(source: MemoryReport | undefined, target: MemoryReport | undefined): string | undefined {
  if (target?.obstacle !== undefined) return `cannot restore containers: ${target.obstacle}`;
  if (source === undefined || target === undefined || source.obstacle !== undefined) return undefined;
  if (source.idmap !== target.idmap) return 'has different ID ranges in /etc/subuid or /etc/subgid';
  const unfit = Object.entries(unfitFlags(source.cpuFlags, target.cpuFlags)).find(([, flags]) => flags.length > 0);
  return unfit && `has a different CPU, ${unfit[0]} ${unfit[1].slice(0, FLAGS_SHOWN).join(', ')}`;
}
