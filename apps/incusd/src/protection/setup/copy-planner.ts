import { addAbortListener } from 'node:events';
import { Inject, Injectable } from '@nestjs/common';
import { faultFrom, invalid, messageOf } from '@incus/base/fault.js';
import type { ProtectionPost } from '@incus/api/cluster/protection-setup.js';
import { REPLICATION_INTERVAL, REPLICATION_MEMBERS } from '@incus/api/instances/replication.js';
import { replicationIntervalMs } from '@incus/api/instances/replication-config.js';
import { STACK_SET_PREFIX } from '@incus/api/server/stack.js';
import { policyRowsOf, stackIdOfService } from '@incus/db/repositories/stacks/stack-policy.repository.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import type { NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { getInstance, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { getProfile } from '@incus/db/repositories/projects/profiles.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import { planReplication, replicatedInstances } from '@incus/db/repositories/replication/replication-plans.js';
import type { Store, View } from '@incus/db/store/store.js';
import { isSharedPool } from '@incus/drivers/storage/registry.js';
import { type Caller, link } from '../../core/access/caller.js';
import { clock } from '../../core/clock.js';
import { mayLeaveMember } from '../../cluster/evacuation/movable-instances.js';
import { describeReplication } from '../replication/core/replication-status.js';
import { PoolMounts } from '../../storage/pools/pool-mounts.js';
import { StoreOf } from '../../core/store.port.js';
import { groupOf } from '../../projects/stacks/workload-groups.js';
import { type Change, formerValues, joined, keysText, NOTHING, type Planned } from './changes.js';
import { type PlannedStack, policyChange } from './stack-planner.js';
import { instancesOfStack } from '../../projects/stacks/policy-adoption.js';
import { stackNameOf } from '../../projects/stacks/stack-services.js';
import { CopyPlaces } from './copy-places.js';
import { IntervalChoice } from './interval-choice.js';
import { staysWithMember } from '../../instances/core/stays-with-member.js';
import { unsharedPathOf } from '../healing/unshared-paths.js';

const namesOf = (nodes: readonly NodeRecord[]): string => nodes.map(({ name }) => quote(name)).join(', ');

interface PlannedCopy extends Planned {
  /** The values of the two keys. Empty for an instance that needs no replica. */
  readonly members: string;
  readonly interval: string;
  readonly sending: readonly Change[];
}

/** Plans the keys `replication.*` of instances, and their first copies. */
@Injectable()
export class CopyPlanner {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(CopyPlaces) private readonly places: CopyPlaces,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
  ) {}

  /** @param stack It gets the keys instead of its services. @throws Fault that names the instance */
  async add(caller: Caller, instances: readonly InstanceRecord[], post: ProtectionPost, stack?: PlannedStack): Promise<Planned> {
    const present = this.store.readNow((view) => replicatedInstances(view).map((one) => planReplication(view, one, isSharedPool)));
    const intervals = new IntervalChoice(present, (pool) => this.mounts.usable(pool).driver.replicas?.streams !== undefined);
    const parts: PlannedCopy[] = [];
    const chosen = new Map<number, string>();
    for (const instance of instances) {
      try {
        const members = post.members || this.membersOfGroup(instance, chosen);
        const part = await this.addOne(caller, instance, { ...post, members }, intervals);
        chosen.set(instance.id, part.members);
        const isService = stack?.services.some(({ id }) => id === instance.id) === true;
        parts.push(isService ? { ...part, changes: withoutOverrides(instance, post) } : part);
      } catch (error) {
        throw faultFrom(`Cannot protect instance ${quote(instance.name)}`, error);
      }
    }
    // A shared volume is copied only when all its users have their keys.
    return joined([ofStack(stack, parts, post), ...parts, { changes: parts.flatMap(({ sending }) => sending), notes: [] }]);
  }

  /** @throws Fault `invalid` for an instance that would still fail over */
  remove(instances: readonly InstanceRecord[], stack?: PlannedStack): Planned {
    return this.store.readNow((view) => {
      const notes = stack === undefined ? instances.flatMap((instance) => servicesThatFollow(view, instance, instances)) : [];
      return joined([...instances.map((instance) => removeOne(view, instance)), { changes: [], notes }]);
    });
  }

  /** A group fails over only to a member that has all its copies. @returns Empty if none of it is replicated. */
  private membersOfGroup(instance: InstanceRecord, chosen: ReadonlyMap<number, string>): string {
    const group = [instance, ...this.store.readNow((view) => groupOf(view, instance))];
    return group.map(({ id, expandedConfig }) => chosen.get(id) ?? expandedConfig[REPLICATION_MEMBERS]).find(Boolean) ?? '';
  }

  private async addOne(caller: Caller, instance: InstanceRecord, post: ProtectionPost, intervals: IntervalChoice): Promise<PlannedCopy> {
    const { expandedConfig: config } = instance;
    const name = quote(instance.name);
    if (staysWithMember(instance)) throw invalid(`cluster.evacuate=${config['cluster.evacuate']} keeps it on its member. Unset that key`);
    const unshared = unsharedPathOf(instance);
    if (unshared !== undefined) throw invalid(unshared);
    const plan = this.store.readNow((view) => planReplication(view, instance, isSharedPool));
    if (plan.volumes.length === 0) {
      if (!this.store.readNow((view) => mayLeaveMember(view, instance))) throw invalid('A local volume or device keeps it on its member');
      return { members: '', interval: '', sending: [], changes: [], notes: [`Instance ${name} is on a shared pool, and needs no replica`] };
    }
    const { members, targets, best } = await this.places.of(caller, plan, post.members);
    const chosen = post.interval || config[REPLICATION_INTERVAL];
    const { interval, note } = chosen ? { interval: chosen, note: undefined } : intervals.take({ ...plan, targets });
    const wanted = Object.entries({ [REPLICATION_MEMBERS]: members, [REPLICATION_INTERVAL]: interval });
    const keys = Object.fromEntries(wanted.filter(([key, value]) => config[key] !== value));
    const changes: Change[] = [];
    if (Object.keys(keys).length > 0)
      changes.push(
        keysChange(`Keep a replica of ${name} on ${namesOf(targets)}, at most ${interval} old (${keysText(keys)})`, instance, keys),
      );
    const sending = this.isCurrent(instance, best) ? [] : [this.sending(caller, instance, best)];
    const dropped = plan.targets.filter(({ id }) => !targets.some((target) => target.id === id));
    const notes = note === undefined ? [] : [note];
    if (dropped.length > 0) notes.push(`The replica of ${name} on ${namesOf(dropped)} is deleted at once`);
    return { members, interval, sending, changes, notes };
  }

  private sending(caller: Caller, instance: InstanceRecord, best: NodeRecord): Change {
    return {
      text: `Replicate ${quote(instance.name)} now`,
      make: async (requests, signal) => {
        // The schedule may have been faster, and a further update would pause its whole group.
        if (this.isCurrent(instance, best)) return;
        try {
          await unlessAborted(signal, requests.send('POST', link(instance.project, 'x-replication', instance.name, 'sync')));
        } catch (error) {
          // One copy protects it. A further server may be away.
          if (signal.aborted || !this.isCurrent(instance, best)) throw error;
          caller.warn?.(messageOf(error));
        }
      },
    };
  }

  private isCurrent({ project, name }: InstanceRecord, target: NodeRecord): boolean {
    const { copies } = this.store.readNow((view) => describeReplication(view, getInstance(view, project, name), clock.nowMs()));
    return copies.some(({ member, status }) => member === target.name && status === 'current');
  }
}

/** The services of a group are updated together, so the stack gets the longest of their intervals. Its present keys stay. */
function ofStack(stack: PlannedStack | undefined, parts: readonly PlannedCopy[], post: ProtectionPost): Planned {
  const msOf = ({ interval }: PlannedCopy): number => replicationIntervalMs({ [REPLICATION_INTERVAL]: interval });
  const [slowest] = parts.filter(({ members }) => members !== '').sort((a, b) => msOf(b) - msOf(a));
  if (stack === undefined || slowest === undefined) return NOTHING;
  const members = post.members || stack.policy[REPLICATION_MEMBERS] || slowest.members;
  const interval = post.interval || stack.policy[REPLICATION_INTERVAL] || slowest.interval;
  const text = `Keep a replica of each service of stack ${quote(stack.name)}, at most ${interval} old`;
  return { changes: policyChange(text, stack, { [REPLICATION_MEMBERS]: members, [REPLICATION_INTERVAL]: interval }), notes: [] };
}

/** The keys of a service would override what the user has just chosen for its stack. */
function withoutOverrides(service: InstanceRecord, { members, interval }: ProtectionPost): Change[] {
  const chosen = Object.entries({ [REPLICATION_MEMBERS]: members, [REPLICATION_INTERVAL]: interval });
  const keys = chosen.filter(([key, value]) => value !== '' && (service.config[key] ?? value) !== value).map(([key]) => key);
  if (keys.length === 0) return [];
  const text = `Let ${quote(service.name)} follow its stack (unset ${keys.join(' and ')})`;
  return [keysChange(text, service, Object.fromEntries(keys.map((key) => [key, ''])))];
}

/** @returns A note on the other services that lose their replicas. @throws Fault `invalid` if the stack itself has the key */
function servicesThatFollow(view: View, instance: InstanceRecord, named: readonly InstanceRecord[]): string[] {
  const stackId = instance.stackConfig[REPLICATION_MEMBERS] ? stackIdOfService(view, instance.id) : undefined;
  if (stackId === undefined) return [];
  const services = instancesOfStack(view, stackId);
  const isNamed = ({ id }: InstanceRecord): boolean => named.some((one) => one.id === id);
  const isAdopted = policyRowsOf(view, stackId).some((row) => row.key === REPLICATION_MEMBERS && row.isAdopted);
  if (!isAdopted || !services.some((one) => isNamed(one) && one.config[REPLICATION_MEMBERS])) {
    const stack = (stackNameOf(view, instance) ?? '').slice(STACK_SET_PREFIX.length);
    throw invalid(`Instance ${quote(instance.name)} is replicated by its stack. Run "incus protection disable --stack ${stack}"`);
  }
  const others = services.filter((one) => !isNamed(one) && !one.config[REPLICATION_MEMBERS]).map(({ name }) => quote(name));
  return others.length === 0
    ? []
    : [`The stack is then no longer replicated as a whole, so the replicas of ${others.join(', ')} are deleted too`];
}

/** A first copy can take hours. */
const unlessAborted = (signal: AbortSignal, work: Promise<void>): Promise<void> =>
  new Promise((resolve, reject) => {
    const listener = addAbortListener(signal, () => reject(signal.reason as Error));
    void work.then(resolve, reject).finally(() => listener[Symbol.dispose]());
  });

function removeOne(view: View, instance: InstanceRecord): Planned {
  const name = quote(instance.name);
  if (planReplication(view, instance, isSharedPool).volumes.length === 0 && mayLeaveMember(view, instance))
    throw invalid(`Instance ${name} fails over because it is on a shared pool. Set cluster.evacuate=stop to keep it on its member`);
  const owner = effectiveProject(view, instance.project, 'profiles');
  const profile = instance.profiles.find((one) => getProfile(view, owner, one).config[REPLICATION_MEMBERS]);
  if (profile !== undefined)
    throw invalid(`Instance ${name} is replicated by profile ${quote(profile)}. Unset ${REPLICATION_MEMBERS} there`);
  if (!instance.config[REPLICATION_MEMBERS]) return NOTHING;
  const text = `Delete the replicas of ${name} (unset ${REPLICATION_MEMBERS} and ${REPLICATION_INTERVAL})`;
  return { changes: [keysChange(text, instance, { [REPLICATION_MEMBERS]: '', [REPLICATION_INTERVAL]: '' })], notes: [] };
}

export function keysChange(text: string, { id, project, name, config }: InstanceRecord, keys: ConfigMap): Change {
  const url = link(project, 'instances', name);
  return {
    text,
    record: { instanceId: id, before: formerValues(keys, config), after: keys },
    make: (requests) => requests.take({ type: 'edit', url, config: keys, fields: {} }),
    undo: (requests) => requests.take({ type: 'edit', url, config: formerValues(keys, config), fields: {} }),
  };
}
