import { pinOf, SERVICE_KEY } from '@incus/api/server/stack.js';
import { stackNameOf } from '../../projects/stacks/stack-services.js';
import { Inject, Injectable } from '@nestjs/common';
import { isFalse, isTrue } from '@incus/api/values/go-text.js';
import { StatusCode } from '@incus/api/values/envelope.js';
import type { DevicesMap } from '@incus/api/values/config-map.js';
import { instancesAwayFrom } from '@incus/db/repositories/cluster/evacuation-origins.repository.js';
import { findInstanceById, type InstanceRecord, listInstancesOfMember } from '@incus/db/repositories/instances/instances.repository.js';
import { listNodes, type NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { findStoragePool } from '@incus/db/repositories/storage/storage-pools.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { isSharedPool } from '@incus/drivers/storage/registry.js';
import {
  type Evacuation,
  type EvacuationInput,
  type EvacuationMode,
  evacuationPlanning,
  type InstancePlan,
  type MovableInstance,
  planEvacuation,
  planRestore,
} from '@incus/scheduler/evacuation.js';
import { labelledOf } from '@incus/scheduler/layout.js';
import type { Candidate, Wish } from '@incus/scheduler/placement.js';
import { type Planning, steered, unsteered } from '@incus/scheduler/planner.js';
import { layoutOf } from '../../instances/core/placement-rules.js';
import { keepsMemory } from '../../core/keeps-memory.js';
import { MemoryRefusals } from './memory-refusals.js';
import { hostShutdownMs } from '../../instances/lifecycle/power-actions.js';
import { InstanceRuntime } from '../../instances/core/instance-runtime.js';
import { isStartProtected } from '../../instances/core/security-keys.js';
import { wantsAutostart } from '../../instances/core/starts-at-boot.js';
import { GROUP_KEY, PlacementFacts } from '../../instances/core/placement-facts.js';
import { PlacementScriptlet } from '../../instances/placement/placement-scriptlet.js';
import { RemoteInstances } from '../../instances/listing/remote-instances.service.js';
import type { RemoteInstance } from '../../core/member/internal-calls.js';
import { StoreOf } from '../../core/store.port.js';
import { withReplicas } from './replicated-wish.js';
import { dependentDisks, isCephfsDisk, isRootDisk, isTmpfsDisk } from '@incus/api/devices/devices.js';
import { sharedDriverOf } from '@incus/db/repositories/storage/remote-volumes.js';
import { DiskVolumes, volumeDisks } from '@incus/db/repositories/admission/disk-volumes.js';
import { volumeNameOf } from '@incus/api/devices/disk-source.js';
import { isKeptReady } from '@incus/api/instances/lifetime.js';
import { portObstacles } from '../../instances/placement/taken-ports.js';
import { groupOf, idsOf } from '../../projects/stacks/workload-groups.js';
import { SlicedRead } from '../../core/sliced-read.js';
import { isHostDataDisk } from '@incus/api/server/stack.js';

/** Instances as the planners of evacuation, restore and healing look at them. */
@Injectable()
export class MovableInstances {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PlacementFacts) private readonly facts: PlacementFacts,
    @Inject(PlacementScriptlet) private readonly scriptlet: PlacementScriptlet,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(RemoteInstances) private readonly remote: RemoteInstances,
    @Inject(MemoryRefusals) private readonly refusals: MemoryRefusals,
  ) {}

  /** Those on a member, and where else there is room. It deletes the ones that it keeps ready by itself. */
  async of(node: NodeRecord): Promise<{ readonly instances: MovableInstance[]; readonly candidates: Candidate[] }> {
    const all = await this.store.read((view) => listInstancesOfMember(view, node.id));
    const records = all.filter(({ config }) => !isKeptReady(config));
    const running = await this.running(records);
    return this.store.readNow((view) => ({
      instances: records.map((record) => this.describe(view, record, running.has(record.id))),
      candidates: this.facts.candidates(view),
    }));
  }

  /** As {@link of} for some instances, in slices. */
  async ofRecords(
    read: SlicedRead,
    records: readonly InstanceRecord[],
  ): Promise<{ readonly instances: MovableInstance[]; readonly candidates: Candidate[] }> {
    const running = await this.running(records);
    const instances = await read.map(records, (view, record) => this.describe(view, record, running.has(record.id)));
    return { instances, candidates: read.now((view) => this.facts.candidates(view)) };
  }

  /** Those that left a member when it was evacuated, wherever they are. */
  async from(node: NodeRecord): Promise<MovableInstance[]> {
    const records = await this.store.read((view) => instancesAwayFrom(view, node.id).flatMap((id) => findInstanceById(view, id) ?? []));
    const running = await this.running(records);
    return this.store.readNow((view) => records.map((record) => this.describe(view, record, running.has(record.id))));
  }

  withCpuRefusals(instances: readonly MovableInstance[]): Promise<MovableInstance[]> {
    return this.refusals.addedTo(instances);
  }

  /** @param isLost The member is fenced: what stays on it keeps no other instance there. @throws Fault */
  async plan(given: EvacuationInput, isLost = false, read = new SlicedRead(this.store)): Promise<Evacuation> {
    const instances = await this.withCpuRefusals(given.instances);
    const layout = read.now((view) => layoutOf(view));
    if (isLost) layout.markLeaving(given.member);
    const input = { ...given, instances, layout };
    return this.scriptlet.isSet ? this.decide('evacuation', evacuationPlanning(input)) : planEvacuation(input);
  }

  /** What the restore of a member does. */
  async planReturn(node: NodeRecord): Promise<readonly InstancePlan[]> {
    const [{ instances: here }, gone] = await Promise.all([this.of(node), this.from(node)]);
    const away = await this.withCpuRefusals(this.store.readNow((view) => gone.map((one) => asReturning(view, one))));
    return planRestore({ member: node.name, here, away, layout: this.store.readNow((view) => layoutOf(view)) });
  }

  /** Completes a plan. The operator's scriptlet, if there is one, says where each instance goes. @throws Fault */
  async decide<Plan>(reason: 'evacuation' | 'rebalance', planning: Planning<MovableInstance, Plan>): Promise<Plan> {
    if (!this.scriptlet.isSet) return unsteered(planning);
    return steered(planning, async ({ subject, members }) => {
      const record = this.store.readNow((view) => findInstanceById(view, subject.id));
      if (record === undefined) return undefined;
      const { name, type, project, expandedConfig: config, expandedDevices: devices } = record;
      return this.scriptlet.choose({ reason, name, type, project, config, devices }, members);
    });
  }

  /** The IDs of those that run, wherever they are. */
  async running(records: readonly InstanceRecord[]): Promise<ReadonlySet<number>> {
    const told: ReadonlyMap<number, RemoteInstance> = await this.remote.ask(records, false);
    const isUp = ({ id }: InstanceRecord): boolean => {
      const elsewhere = told.get(id);
      return elsewhere === undefined ? this.runtime.isRunning(id) : UP.has(elsewhere.code);
    };
    return new Set(records.filter(isUp).map((record) => record.id));
  }

  private describe(view: View, record: InstanceRecord, isRunning: boolean): MovableInstance {
    const { expandedConfig: config } = record;
    const group = idsOf(groupOf(view, record));
    const { devices, limits: ofReplicas } = withReplicas(view, record, group);
    const limits = { ...ofReplicas, ...limitsOfLocalVolumes(view, record) };
    return {
      id: record.id,
      project: record.project,
      name: record.name,
      location: record.location,
      policy: evacuationModeOf(view, record),
      bound: boundDevice(view, devices),
      isOnSharedStorage: hasSharedRoot(view, record) && dependentDisks(record.devices).length === 0,
      group,
      isRunning,
      canMoveLive:
        isRunning &&
        record.type === 'virtual-machine' &&
        isTrue(config['migration.stateful']) &&
        limits.unfit === undefined &&
        dependentDisks(record.devices).length === 0,
      keepsMemory: isRunning && keepsMemory(record),
      ranBefore: isRunning || config['volatile.last_state.power'] === 'RUNNING',
      isStartProtected: isStartProtected(record),
      startsByItself: wantsAutostart(record),
      graceMs: hostShutdownMs(record),
      wish: {
        ...this.facts.wish(view, record.project, {
          devices: record.expandedDevices,
          architectures: [record.architecture],
          group: config[GROUP_KEY] ?? '',
          labelled: labelledOf(record.project, record.name, config),
        }),
        ...limits,
        takenPorts: portObstacles(view, record),
      },
    };
  }
}

/** A Compose service takes its volumes along, unless a path or a device of the host keeps its group in place. */
function evacuationModeOf(view: View, instance: InstanceRecord): EvacuationMode {
  const chosen = instance.expandedConfig['cluster.evacuate'] as EvacuationMode | undefined;
  if (chosen !== undefined) return chosen;
  if (!(SERVICE_KEY in instance.config) || stackNameOf(view, instance) === undefined) return 'auto';
  return groupOf(view, instance).some(({ devices }) => pinOf(devices) !== undefined) ? 'auto' : 'refresh-migrate';
}

/** An instance whose local volumes have left with it, as in a retirement, needs a move with a refresh to bring them back. */
function asReturning(view: View, instance: MovableInstance): MovableInstance {
  const record = instance.bound === undefined || instance.isOnSharedStorage ? undefined : findInstanceById(view, instance.id);
  const hasLocalVolume = volumeDisks(record?.expandedDevices ?? {}).some(([, disk]) => !canFollow(view, disk));
  // A live migration that was asked for fails with its reason, and the instance runs on.
  const insists = instance.canMoveLive && instance.policy === 'live-migrate';
  return hasLocalVolume && !insists ? { ...instance, policy: 'refresh-migrate', canMoveLive: false } : instance;
}

/** Whether the configuration of an instance on a shared pool lets healing start it on a different member. */
export function mayLeaveMember(view: View, instance: InstanceRecord): boolean {
  const policy = evacuationModeOf(view, instance);
  if (policy.endsWith('stop') || limitsOfLocalVolumes(view, instance).unfit !== undefined) return false;
  return policy !== 'auto' || boundDevice(view, withReplicas(view, instance).devices) === undefined;
}

const UP: ReadonlySet<number> = new Set([StatusCode.Running, StatusCode.Ready, StatusCode.Frozen]);

function hasSharedRoot(view: View, { nodeId, expandedDevices }: InstanceRecord): boolean {
  const pool = findStoragePool(view, nodeId, Object.values(expandedDevices).find(isRootDisk)?.['pool'] ?? '');
  return pool !== undefined && isSharedPool(pool);
}

/** No kind of move takes a local volume along with an instance on shared storage, whatever its `cluster.evacuate` says. */
function limitsOfLocalVolumes(view: View, instance: InstanceRecord): Pick<Wish, 'unfit'> {
  const volumes = new DiskVolumes(view);
  const [, disk] = volumeDisks(instance.expandedDevices).find(([, one]) => !canFollow(view, one) && volumes.of(instance, one)) ?? [];
  if (disk === undefined || !hasSharedRoot(view, instance)) return {};
  const others = listNodes(view).filter(({ id }) => id !== instance.nodeId);
  return { unfit: new Map(others.map(({ name }) => [name, `does not have its volume ${JSON.stringify(volumeNameOf(disk))}`])) };
}

/** The first device that exists on this member only, in the contract's order of looking. */
function boundDevice(view: View, devices: DevicesMap): string | undefined {
  const name = Object.keys(devices)
    .sort()
    .find((device) => !canFollow(view, devices[device] ?? {}));
  return name === undefined ? undefined : `its device ${JSON.stringify(name)} is bound to the member`;
}

function canFollow(view: View, device: Readonly<Record<string, string>>): boolean {
  if (isCephfsDisk(device) || (device['type'] === 'disk' && sharedDriverOf(view, device['pool'] ?? '') !== undefined)) return true;
  if (device['type'] === 'none' || isTmpfsDisk(device) || (device['type'] === 'disk' && isFalse(device['attached']))) return true;
  if (isHostDataDisk(device) && isTrue(device['source.shared'])) return true;
  if (device['type'] === 'disk')
    return device['path'] === '/' || device['source'] === 'cloud-init:config' || device['source'] === 'agent:config';
  return device['type'] === 'nic' && (device['network'] ?? '') !== '';
}
