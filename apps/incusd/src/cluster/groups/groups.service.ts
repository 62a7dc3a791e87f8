import { Inject, Injectable } from '@nestjs/common';
import { Fault, invalid } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { ClusterGroup, ClusterGroupPut, ClusterGroupsPost } from '@incus/api/cluster/cluster.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { AUTO_FLAGS, cpuKeys, validateGroupConfig } from '@incus/api/cluster/cluster-group-config.js';
import { quote } from '@incus/api/values/go-text.js';
import {
  type ClusterGroupRecord,
  deleteClusterGroup,
  findClusterGroup,
  getClusterGroup,
  insertClusterGroup,
  instancesOfClusterGroup,
  listClusterGroups,
  projectsOfClusterGroup,
  renameClusterGroup,
  updateClusterGroup,
} from '@incus/db/repositories/cluster/cluster-groups.repository.js';
import { listNodes } from '@incus/db/repositories/cluster/nodes.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { LifecycleAction } from '@incus/api/server/lifecycle-actions.js';
import { type Caller, DEFAULT_PROJECT, link } from '../../core/access/caller.js';
import { sees } from '../../core/access/rights.js';
import { lifecycleEvent } from '../../core/events/event-hub.js';
import { ClusterCpus } from '../../instances/placement/cluster-cpus.service.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { StoreOf } from '../../core/store.port.js';
import { MembersService } from '../members/members.service.js';

/** Holds every member that is in no other group. */
const DEFAULT_GROUP = 'default';

/** `/1.0/cluster/groups`: named sets of members, for placement. */
@Injectable()
export class GroupsService {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(MembersService) private readonly members: MembersService,
    @Inject(ClusterCpus) private readonly cpus: ClusterCpus,
    @PeersOf private readonly peers: Peers,
  ) {}

  async list(caller: Caller): Promise<ClusterGroup[]> {
    this.members.requireClustered('This server');
    return this.store.read((view) => listClusterGroups(view).map((group) => render(view, caller, group)));
  }

  async get(caller: Caller, name: string): Promise<ClusterGroup> {
    this.members.requireClustered('This server');
    return this.store.read((view) => render(view, caller, getClusterGroup(view, name)));
  }

  async create(caller: Caller, post: ClusterGroupsPost): Promise<void> {
    this.members.requireClustered('This server');
    checkName(post.name);
    const given = post.config ?? {};
    const config = { ...given, ...(await this.prepare({}, given, post.members)) };
    await this.store.transaction(async (tx) => {
      insertClusterGroup(tx, post.name, { ...post, config });
      tx.emit(groupEvent(caller, 'cluster-group-created', post.name));
    });
  }

  /**
   * @param change Computes the new content, and may refuse (ETag).
   * @param listsMembers False: the request has no list. As in Incus, the members that are in no other group then stay.
   */
  async update(caller: Caller, name: string, change: (current: ClusterGroup) => ClusterGroupPut, listsMembers = true): Promise<void> {
    this.members.requireClustered('This server');
    const planned = (view: View) => {
      const group = getClusterGroup(view, name);
      const put = change(render(view, caller, group));
      const bound = boundTo(view, group).filter((member) => !put.members.includes(member));
      if (listsMembers && bound[0] !== undefined)
        throw invalid(
          `Cluster member ${quote(bound[0])} cannot leave its only group. Keep it in "members", or add it to a different group first`,
          coded('in-use'),
        );
      return { group, put, bound, config: put.config ?? group.config, members: [...put.members, ...bound] };
    };
    const first = await this.store.read(planned);
    const computed = await this.prepare(first.group.config, first.config, first.members);
    await this.store.transaction(async (tx) => {
      const { group, put, config, members } = planned(tx);
      validateGroupConfig(config);
      updateClusterGroup(tx, group.id, { description: put.description, members, config: { ...config, ...computed } });
      const context = { description: put.description, members: put.members };
      tx.emit(groupEvent(caller, 'cluster-group-updated', name, context));
    });
    for (const member of first.bound) caller.warn?.(`Cluster member ${quote(member)} stays in ${quote(name)}, which is its only group`);
  }

  async rename(caller: Caller, name: string, newName: string): Promise<void> {
    this.members.requireClustered('This server');
    if (name === DEFAULT_GROUP) throw new Fault('forbidden', 'The "default" group cannot be renamed', coded('built-in'));
    checkName(newName);
    await this.store.transaction(async (tx) => {
      const group = getClusterGroup(tx, name);
      if (findClusterGroup(tx, newName) !== undefined)
        throw new Fault('internal', `Name ${quote(newName)} already in use`, coded('name-taken'));
      refuseIfNamed(tx, name);
      renameClusterGroup(tx, group.id, newName);
      tx.emit(groupEvent(caller, 'cluster-group-renamed', newName, { old_name: name }));
    });
  }

  async remove(caller: Caller, name: string): Promise<void> {
    this.members.requireClustered('This server');
    if (name === DEFAULT_GROUP) throw new Fault('forbidden', "The 'default' cluster group cannot be deleted", coded('built-in'));
    await this.store.transaction(async (tx) => {
      const group = getClusterGroup(tx, name);
      if (group.members.length > 0) throw new Fault('internal', 'Only empty cluster groups can be removed');
      refuseIfNamed(tx, name);
      deleteClusterGroup(tx, group.id);
      tx.emit(groupEvent(caller, 'cluster-group-deleted', name));
    });
  }

  /** Checks a configuration. @returns The values that replace `auto`. @throws Fault `invalid` */
  private async prepare(before: ConfigMap, config: ConfigMap, members: readonly string[]): Promise<ConfigMap> {
    validateGroupConfig(config);
    this.peers.gate.requireSettings(before, config);
    const { flags } = cpuKeys('x86_64');
    return config[flags] === AUTO_FLAGS ? { [flags]: (await this.cpus.flagsOfAll(members)).join(',') } : {};
  }
}

const render = (view: View, caller: Caller, { name, description, members, config }: ClusterGroupRecord): ClusterGroup => ({
  description,
  members: [...members],
  config,
  name,
  used_by: [
    ...instancesOfClusterGroup(view, name)
      .filter(({ project, name: instance }) => sees(caller, 'instance', project, instance))
      .map((instance) => link(instance.project, 'instances', instance.name)),
    ...projectsOfClusterGroup(view, name)
      .filter((project) => sees(caller, 'project', project, project))
      .map((project) => link(DEFAULT_PROJECT, 'projects', project)),
  ],
});

/** The members of a group that are in no other group. */
const boundTo = (view: View, group: ClusterGroupRecord): string[] =>
  listNodes(view)
    .filter((node) => node.groups.length === 1 && node.groups[0] === group.name)
    .map((node) => node.name);

/** A project that is restricted to this group would be left without members. @throws Fault `invalid` */
function refuseIfNamed(view: View, name: string): void {
  const projects = projectsOfClusterGroup(view, name);
  if (projects.length > 0) throw invalid(`Cluster group ${quote(name)} is used by projects: ${projects.join(', ')}`);
}

const groupEvent = (caller: Caller, action: LifecycleAction, name: string, context: Readonly<Record<string, unknown>> = {}) =>
  lifecycleEvent(caller, { action, path: ['cluster', 'groups', name], context });

function checkName(name: string): void {
  if (name === '') throw invalid('No name provided');
  const unwanted = { '/': 'slashes', ' ': 'spaces', _: 'underscores', "'": 'quotes', '"': 'quotes' };
  for (const [character, word] of Object.entries(unwanted))
    if (name.includes(character)) throw invalid(`Cluster group names may not contain ${word}`);
  if (name === '*') throw invalid('Reserved cluster group name');
  if (name === '.' || name === '..') throw invalid(`Invalid cluster group name ${quote(name)}`);
}
