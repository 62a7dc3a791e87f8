import { Inject, Injectable } from '@nestjs/common';
import { Fault, invalid, messageOf } from '@incus/base/fault.js';
import { cpuFlagsIn, cpuKeys } from '@incus/api/cluster/cluster-group-config.js';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import { findClusterGroup } from '@incus/db/repositories/cluster/cluster-groups.repository.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { nodesNow, type NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import {
  canReportCpus,
  COMMON_BASELINE,
  commonFlags,
  type CpuReporting,
  type HostCpu,
  missingFlags,
  type RunningCpu,
} from '@incus/drivers/instance/capabilities/cpu-features.js';
import type { InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import { isWitness } from '@incus/db/repositories/cluster/witnesses.js';
import { Log } from '../../core/log.js';
import type { CpuReport } from '../../core/member/internal-calls.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { GROUP_KEY } from '../core/placement-facts.js';
import { SpecBuilder } from '../spec/spec-builder.js';

/** `outdated`: the member's version has no CPU models. `silent`: it gave no answer. */
type Answer = CpuReport | 'outdated' | 'silent';

/** How long a start waits for other members, and how long every other request does, in milliseconds. */
const START_WAIT_MS = 2_000;
const WAIT_MS = 10_000;

const X86 = 'x86_64';

/** Which CPU model a movable VM boots with, and which members can take a running one. */
@Injectable()
export class ClusterCpus {
  /** The last answer of each member, by id: a VM that boots while a member is down can still migrate to it later. */
  private readonly remembered = new Map<number, HostCpu | 'outdated' | undefined>();

  constructor(
    @StoreOf private readonly store: Store,
    @PeersOf private readonly peers: Peers,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Log private readonly log: Log,
  ) {}

  /** The CPUs of this member, and of those VMs among `ids` that run here. */
  async report(ids: readonly number[]): Promise<CpuReport> {
    const driver = this.driver();
    if (driver === undefined) return { running: {} };
    const records = this.store.readNow((view) => ids.flatMap((id) => findInstanceById(view, id) ?? []));
    const running: Record<string, RunningCpu> = {};
    const read = async (instance: InstanceRecord): Promise<void> => {
      try {
        running[instance.id] = await driver.runningCpu(this.specs.known(instance));
      } catch (error) {
        // One hung VM must not fail the answer for the others. The target of its migration checks the flags again.
        this.log.warn({ reason: messageOf(error), instance: instance.name }, 'could not read the CPU flags of a VM');
      }
    };
    await Promise.all(records.filter(({ id, type }) => type === 'virtual-machine' && this.runtime.isRunning(id)).map(read));
    return { host: await driver.hostCpu(), running };
  }

  /** For a start. Only a VM with `migration.stateful` in a cluster gets a model other than its host's. */
  async withModel(instance: InstanceRecord, spec: InstanceSpec): Promise<InstanceSpec> {
    const { config, expandedConfig } = instance;
    if (spec.type !== 'virtual-machine' || !this.thisMember.isClustered || !isTrue(expandedConfig['migration.stateful'])) return spec;
    const group = this.store.readNow((view) => findClusterGroup(view, config[GROUP_KEY] ?? '') ?? findClusterGroup(view, 'default'));
    const keys = cpuKeys(spec.architecture);
    const [baseline, flags] = [group?.config[keys.baseline], cpuFlagsIn(group?.config[keys.flags])];
    if (baseline) return { ...spec, cpuModel: { baseline, flags } };
    const common = spec.architecture === X86 ? await this.flagsOfCluster() : undefined;
    return {
      ...spec,
      cpuModel: common === undefined ? { baseline: 'host', flags } : { baseline: COMMON_BASELINE, flags: [...common, ...flags] },
    };
  }

  /** For `auto` of a cluster group: the flags that its x86 members have in common. @throws Fault `invalid` */
  async flagsOfAll(members: readonly string[]): Promise<string[]> {
    const nodes = this.members().filter(({ name }) => members.includes(name));
    if (nodes.length === 0) throw invalid("Can't compute automatic CPU flags when no servers are in the cluster group");
    const hostOf = async (node: NodeRecord): Promise<HostCpu[]> => {
      const answer = await this.ask(node, [], WAIT_MS);
      if (typeof answer !== 'string') return answer.host?.architecture === X86 ? [answer.host] : [];
      const next = answer === 'silent' ? 'does not answer. Start it' : 'does not report its CPU. Upgrade it';
      throw invalid(`Cannot compute automatic CPU flags: member ${quote(node.name)} ${next} first`);
    };
    const hosts = (await Promise.all(nodes.map(hostOf))).flat();
    if (hosts.length === 0) throw invalid('Cannot compute automatic CPU flags: no member of the group can run x86_64 VMs');
    return commonFlags(hosts);
  }

  /**
   * Asks each member once. A silent member is not refused here: the target of a live migration checks the flags again.
   * @returns By the id of each running VM: the members that cannot take it by live migration, each with the reason.
   */
  async refusals(
    instances: readonly InstanceRecord[],
    targets = this.members(),
  ): Promise<ReadonlyMap<number, ReadonlyMap<string, string>>> {
    const vms = instances.filter(({ type }) => type === 'virtual-machine');
    if (vms.length === 0) return new Map();
    const idsOn = (node: NodeRecord): number[] => vms.filter(({ nodeId }) => nodeId === node.id).map(({ id }) => id);
    const asked = this.members().filter((node) => idsOn(node).length > 0 || targets.some(({ id }) => id === node.id));
    const answers = new Map(await Promise.all(asked.map(async (node) => [node.id, await this.ask(node, idsOn(node), WAIT_MS)] as const)));
    const refusals = new Map<number, ReadonlyMap<string, string>>();
    for (const { id, nodeId } of vms) {
      const source = answers.get(nodeId);
      const cpu = typeof source === 'object' ? source.running[id] : undefined;
      if (cpu === undefined) continue;
      const reasons = targets.flatMap((node) => {
        const reason = refusalOf(cpu, answers.get(node.id) ?? 'silent');
        return reason === undefined ? [] : [[node.name, reason] as const];
      });
      refusals.set(id, new Map(reasons));
    }
    return refusals;
  }

  /** Before a live migration sends anything. @throws Fault `invalid` that names the missing flags */
  async requireFit(instance: InstanceRecord, target: NodeRecord): Promise<void> {
    const reason = (await this.refusals([instance], [target])).get(instance.id)?.get(target.name);
    if (reason === undefined) return;
    throw invalid(
      `Cannot live-migrate VM ${quote(instance.name)}: member ${quote(target.name)} ${reason}. Choose a different member, or use --stateless`,
    );
  }

  /** Undefined while a member is outdated: it would resume every VM with its host's model, so VMs keep booting with that. */
  private async flagsOfCluster(): Promise<string[] | undefined> {
    const members = this.members();
    await Promise.all(members.map((node) => this.ask(node, [], START_WAIT_MS)));
    const own = this.remembered.get(this.thisMember.id);
    const all = members.map(({ id }) => this.remembered.get(id));
    if (typeof own !== 'object' || all.includes('outdated')) return undefined;
    const isAlike = (host: HostCpu): boolean => host.architecture === own.architecture && host.isEmulated === own.isEmulated;
    return commonFlags(all.filter((host) => typeof host === 'object').filter(isAlike));
  }

  /** @throws Fault only when this member cannot read its own CPU flags */
  private async ask(node: NodeRecord, ids: number[], timeoutMs: number): Promise<Answer> {
    const answer = node.id === this.thisMember.id ? await this.report(ids) : await this.askPeer(node, ids, timeoutMs);
    if (answer !== 'silent') this.remembered.set(node.id, answer === 'outdated' ? answer : answer.host);
    return answer;
  }

  private async askPeer(node: NodeRecord, ids: number[], timeoutMs: number): Promise<Answer> {
    if (!this.peers.isReachable(node)) return 'silent';
    try {
      return await this.peers.call(node, 'cpus', { ids }, { timeoutMs });
    } catch (error) {
      if (error instanceof Fault && error.kind === 'not-found') return 'outdated';
      this.log.warn({ reason: messageOf(error), member: node.name }, 'could not get the CPU flags of a member');
      return 'silent';
    }
  }

  private members(): NodeRecord[] {
    return nodesNow(this.store).filter((node) => node.state !== 'pending' && !isWitness(node));
  }

  private driver(): CpuReporting | undefined {
    return this.runtime.allDrivers.find(canReportCpus);
  }
}

/** @returns The rest of a sentence that begins with the member's name. */
function refusalOf(cpu: RunningCpu, target: Answer): string | undefined {
  if (target === 'silent') return undefined;
  if (target === 'outdated') return cpu.isPlain ? undefined : 'needs an upgrade to keep the CPUs and devices of the VM';
  // A member that cannot run VMs gives its own reason when the migration begins.
  const missing = target.host === undefined ? undefined : missingFlags(cpu.flags, target.host.flags);
  return missing === undefined ? undefined : `lacks ${missing}`;
}
