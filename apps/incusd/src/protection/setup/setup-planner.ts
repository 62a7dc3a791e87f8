import { Inject, Injectable } from '@nestjs/common';
import { conflict, Fault, faultFrom, invalid } from '@incus/base/fault.js';
import { shellCommand } from '@incus/base/shell-command.js';
import type { ProtectionPost } from '@incus/api/cluster/protection-setup.js';
import { replicationIntervalError, replicationMembersError } from '@incus/api/instances/replication-config.js';
import { STACK_SET_PREFIX } from '@incus/api/server/stack.js';
import { isBackupSchedule } from '@incus/api/values/backup-keys.js';
import { quote } from '@incus/api/values/go-text.js';
import { checkInstanceName } from '@incus/api/values/names.js';
import { nodesNow } from '@incus/db/repositories/cluster/nodes.repository.js';
import { findInstance, getInstance, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { listNetworks } from '@incus/db/repositories/networks/networks.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { capabilitiesOf } from '@incus/drivers/network/registry.js';
import { REPLICATION_MEMBERS } from '@incus/api/instances/replication.js';
import { type Caller, link } from '../../core/access/caller.js';
import { demandRequest } from '../../projects/stacks/request-rights.js';
import { keepsQuorumWithout } from '../../core/member/fault-tolerance.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { AddressPlanner, filePortDescription } from './address-planner.js';
import { BackupPlanner } from './backup-planner.js';
import { type BackupPlan, joined, NOTHING, type Planned } from './changes.js';
import { CopyPlanner } from './copy-planner.js';
import { planHealing, planWithoutHealing } from './healing-plan.js';
import { type PlannedStack, plannedStack, planWithoutReplicas } from './stack-planner.js';
import { markPrefix } from '../../projects/stacks/object-names.js';
import { serviceNameOf } from '../../projects/stacks/stack-layout.js';
import { objectsOfStacks } from '../../projects/stacks/stack-objects.js';
import { protectedWith } from './copy-places.js';
import { groupOf } from '../../projects/stacks/workload-groups.js';
import { hasLocalRoot } from '@incus/db/repositories/replication/shared-volumes.js';
import { staysWithMember } from '../../instances/core/stays-with-member.js';

const LIST_MAX = 100;
const NO_CLUSTER = 'This server is not in a cluster. A failover needs two servers and a third member';

export interface SetupPlan extends BackupPlan {
  readonly instances: readonly InstanceRecord[];
}

/** Says what `incus protection enable` and `disable` change, or why they cannot. It changes nothing (decision 96). */
@Injectable()
export class SetupPlanner {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Inject(CopyPlanner) private readonly copies: CopyPlanner,
    @Inject(AddressPlanner) private readonly addresses: AddressPlanner,
    @Inject(BackupPlanner) private readonly backups: BackupPlanner,
  ) {}

  /** @throws Fault */
  async plan(caller: Caller, post: ProtectionPost): Promise<SetupPlan> {
    const problem = problemOf(post);
    if (problem !== undefined) throw invalid(problem);
    const stack = await this.store.read((view) => namedStack(view, caller, post));
    if (stack !== undefined && post.action === 'limit-ports')
      return { ...this.addresses.limit(caller, stack, post.address, post.ports), instances: [], firstBackups: [] };
    if (stack === undefined && post.service) throw invalid('A service needs the name of a stack');
    const instances = await this.store.read((view) => {
      const named = (stack === undefined ? post.instances : namesOf(stack, post)).map((name) => editable(view, caller, name));
      const sharers = post.action === 'enable' ? named.flatMap((instance) => protectedWith(view, instance)) : [];
      const added = sharers.filter(
        ({ project, expandedConfig }) => project === caller.project && (post.members || !expandedConfig[REPLICATION_MEMBERS]),
      );
      return [...new Set([...named, ...added].map(({ name }) => name))].map((name) => editable(view, caller, name));
    });
    for (const instance of instances) this.requireMemberUp(instance);
    if (post.action === 'disable') return { ...joined(this.disable(caller, instances, post, stack)), instances, firstBackups: [] };
    const { isClustered } = this.thisMember;
    if (!isClustered && (post.no_backups || post.members || post.interval || post.address)) throw invalid(NO_CLUSTER);
    const isAlone = !isClustered || post.no_replicas === true;
    const backups = await this.backups.plan(caller, post, { stack, instances, isAlone });
    const only = `${NO_CLUSTER}. ${stack === undefined ? 'The instances get' : 'The stack gets'} only backups`;
    if (isAlone) return { ...backups, notes: [...(isClustered ? [] : [only]), ...backups.notes], instances: [] };
    const failover = await this.enable(caller, instances, post, stack).catch((error: unknown) => {
      throw backups.firstBackups.length > 0 ? withBackupsAlone(error) : error;
    });
    return { ...backups, ...joined([backups, ...failover]), instances };
  }

  /** What is quick and may fail comes first, and what concerns the whole cluster last. */
  private async enable(
    caller: Caller,
    instances: readonly InstanceRecord[],
    post: ProtectionPost,
    stack?: PlannedStack,
  ): Promise<Planned[]> {
    for (const instance of instances) this.requireQuorumWithout(instance);
    const healing = this.store.readNow((view) => planHealing(view, caller, instances));
    const copies = await this.copies.add(caller, instances, post, stack);
    const address = post.address === '' ? NOTHING : await this.planAddress(caller, instances, post, stack);
    const notes = this.store.readNow((view) => [...bridgeNotes(view, caller, instances), ...stackNotes(view, caller, instances)]);
    return [address, copies, healing, { changes: [], notes }];
  }

  /** The service that starts last changes with the file, so an address stays with the service that has it. */
  private async planAddress(
    caller: Caller,
    instances: readonly InstanceRecord[],
    post: ProtectionPost,
    stack?: PlannedStack,
  ): Promise<Planned> {
    const present = stack === undefined || post.service ? undefined : this.addresses.targetAmong(caller, instances, post.address);
    const target = present ?? instances[0];
    if (target === undefined) return NOTHING;
    if (stack === undefined) return this.addresses.add(caller, target, post.address, post.ports);
    // A file that changes a port or names a different service must not conflict with its earlier version.
    return this.addresses.add(caller, target, post.address, post.ports, {
      mayReplace: (nic) =>
        post.service ? nic === undefined || stack.services.some(({ id }) => id === nic.instanceId) : nic?.instanceId === target.id,
      description: post.from_file ? filePortDescription(stack) : '',
    });
  }

  private disable(caller: Caller, instances: readonly InstanceRecord[], { address }: ProtectionPost, stack?: PlannedStack): Planned[] {
    return [
      address === '' ? NOTHING : this.addresses.remove(caller, instances, address),
      this.copies.remove(instances, stack),
      stack === undefined ? NOTHING : planWithoutReplicas(stack),
      this.store.readNow((view) => planWithoutHealing(view, caller, instances)),
    ];
  }

  private requireMemberUp({ name, nodeId, location }: InstanceRecord): void {
    if (this.peers.others().some((node) => node.id === nodeId && !this.peers.isUp(node)))
      throw conflict(`Instance ${quote(name)} is on member ${quote(location)}, which does not answer`);
  }

  private requireQuorumWithout({ name, nodeId, location }: InstanceRecord): void {
    if (keepsQuorumWithout(this.store.log.status(), nodesNow(this.store), [nodeId])) return;
    const away = this.peers.others().flatMap((node) => (this.peers.isUp(node) ? [] : quote(node.name)));
    const remedy = away.length === 0 ? 'It needs three voting members, of which one can be a witness' : `Bring back ${away.join(', ')}`;
    throw conflict(`Cannot protect instance ${quote(name)}: The cluster would have no quorum without ${quote(location)}. ${remedy}`);
  }
}

/** What cannot fail over needs backups all the more. */
function withBackupsAlone(error: unknown): unknown {
  if (!(error instanceof Fault)) return error;
  return new Fault(error.kind, `${error.message}. For backups alone, add --no-replicas`, error.detail, { cause: error });
}

/** An instance of the name comes first. @throws Fault `not-found` */
function namedStack(view: View, caller: Caller, { stack, instances }: ProtectionPost): PlannedStack | undefined {
  if (stack) return plannedStack(view, caller, stack);
  const [name] = instances;
  if (name === undefined || instances.length > 1 || findInstance(view, caller.project, name) !== undefined) return undefined;
  const isStack = objectsOfStacks(view, markPrefix(caller.project, STACK_SET_PREFIX + name), ['instance']).length > 0;
  return isStack ? plannedStack(view, caller, name) : undefined;
}

/** The address leads to the first. @throws Fault `invalid` */
function namesOf({ services }: PlannedStack, { service }: ProtectionPost): string[] {
  const first = service ? services.find((one) => serviceNameOf(one) === service) : services.at(-1);
  if (first === undefined)
    throw invalid(`The stack has no service ${quote(service ?? '')}. It has: ${services.map(serviceNameOf).join(', ')}`);
  return [first, ...services.filter((one) => one !== first)].map(({ name }) => name);
}

function problemOf(post: ProtectionPost): string | undefined {
  const { action, instances, stack, members, interval, address, ports } = post;
  if (action === 'limit-ports') return stack && ports.length <= LIST_MAX ? undefined : `Name a stack, and at most ${LIST_MAX} ports`;
  if (action !== 'enable' && action !== 'disable') return `Invalid action ${quote(action)}: expected enable or disable`;
  if (stack && instances.length > 0) return 'Name either a stack or instances';
  if (post.no_backups && (post.repository || post.schedule)) return 'A repository and a schedule need backups';
  if (post.no_replicas && (post.no_backups || members || interval || address))
    return 'Without replicas, there are only backups: no members, interval or address';
  if (action === 'disable' && (post.repository || post.schedule || post.no_backups)) return 'Backups need the action enable';
  if ((instances.length === 0 && !stack) || instances.length > LIST_MAX) return `Name from 1 to ${LIST_MAX} instances`;
  if (action === 'disable')
    return members || interval || ports.length > 0 ? 'Members, an interval and ports need the action enable' : undefined;
  if (address === '' && ports.length > 0) return 'A port needs an address';
  if (address !== '' && (ports.length === 0 || ports.length > LIST_MAX)) return `An address needs from 1 to ${LIST_MAX} ports`;
  return replicationMembersError(members) ?? replicationIntervalError(interval) ?? isBackupSchedule(post.schedule ?? '');
}

/** The services of a stack that have no copy stay with a lost member. */
function stackNotes(view: View, caller: Caller, instances: readonly InstanceRecord[]): string[] {
  const { project } = caller;
  const behind = instances
    .flatMap((instance) => groupOf(view, instance))
    .filter((one) => one.project === project && !instances.some(({ id }) => id === one.id) && !one.expandedConfig[REPLICATION_MEMBERS])
    .filter((one) => hasLocalRoot(view, one) && !staysWithMember(one));
  if (behind.length === 0) return [];
  const names = new Set(behind.map(({ name }) => name));
  const command = shellCommand('incus', 'protection', 'enable', ...names, ...(project === 'default' ? [] : ['--project', project]));
  return [`Other services of the stack would stay down. Protect them too: ${command}`];
}

function editable(view: View, caller: Caller, name: string): InstanceRecord {
  try {
    checkInstanceName(name);
    demandRequest(view, { ...caller, allProjects: false }, 'PUT', link(caller.project, 'instances', name));
    return getInstance(view, caller.project, name);
  } catch (error) {
    throw faultFrom(`Cannot change instance ${quote(name)}`, error);
  }
}

function bridgeNotes(view: View, caller: Caller, instances: readonly InstanceRecord[]): string[] {
  const used = new Set(instances.flatMap(({ expandedDevices }) => Object.values(expandedDevices).map((device) => device['network'])));
  return listNetworks(view, '', effectiveProject(view, caller.project, 'networks'))
    .filter((network) => used.has(network.name) && capabilitiesOf(network).routedBy === 'host' && !capabilitiesOf(network).portsInDatabase)
    .map(
      ({ name }) =>
        `Each server has its own bridge ${quote(name)}, so addresses on it do not follow a failover. Those on a mesh network do`,
    );
}
