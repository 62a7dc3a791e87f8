import { Injectable } from '@nestjs/common';
import { architectureId, architectureOf, supportedArchitectures } from '@incus/api/values/architecture.js';
import type { DevicesMap } from '@incus/api/values/config-map.js';
import { countInstancesByMember } from '@incus/db/repositories/cluster/cluster-groups.repository.js';
import { hasNetwork, listNetworks } from '@incus/db/repositories/networks/networks.repository.js';
import { listNodes, type NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { effectiveProject, findProject } from '@incus/db/repositories/projects/projects.repository.js';
import { poolsByMember } from '@incus/db/repositories/storage/storage-pools.repository.js';
import { membersWarning } from '@incus/db/repositories/server/warnings.repository.js';
import { sharedFact } from '@incus/db/store/shared-facts.js';
import type { View } from '@incus/db/store/store.js';
import type { Labelled } from '@incus/scheduler/layout.js';
import { type Candidate, networkKey, type Wish } from '@incus/scheduler/placement.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { devicesOfType } from './device-selectors.js';
import { allowedGroups } from '@incus/api/projects/project-restrictions.js';
import { isWitness } from '@incus/db/repositories/cluster/witnesses.js';
import { withoutKeptReady } from '@incus/db/repositories/instances/kept-ready.repository.js';
import { hasStalledSystem } from '../../core/member/presence.js';

/** The cluster group that a client placed an instance in. Automatic moves keep the instance in that group. */
export const GROUP_KEY = 'volatile.cluster.group';

interface Needs {
  readonly devices: DevicesMap;
  readonly architectures: readonly number[] | undefined;
  readonly group: string;
  readonly labelled: Labelled | undefined;
}

const instanceCounts = sharedFact((view: View) => withoutKeptReady(view, countInstancesByMember(view)));
const memberPools = sharedFact(poolsByMember);
const knownPools = sharedFact((view: View): ReadonlySet<string> => new Set([...memberPools(view).values()].flatMap((names) => [...names])));
const isNetwork = sharedFact(hasNetwork);

/** By the name of the member. */
const memberNetworks = sharedFact((view: View, self: string): ReadonlyMap<string, ReadonlySet<string>> => {
  const networks = new Map<string, Set<string>>();
  for (const { project, name, members } of listNetworks(view, self, undefined)) {
    for (const member of members) {
      if (member.state !== 'created') continue;
      networks.set(member.name, (networks.get(member.name) ?? new Set()).add(networkKey(project, name)));
    }
  }
  return networks;
});

const projectRules = sharedFact((view: View, project: string) => {
  const found = findProject(view, project);
  const networkProject = found === undefined ? project : effectiveProject(view, project, 'networks');
  return { networkProject, groups: allowedGroups(found?.config ?? {}) };
});

/** Collects the input of the placement planner: the state of the members, and the requirements of an instance. */
@Injectable()
export class PlacementFacts {
  constructor(
    @PeersOf private readonly peers: Peers,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  /** @param counts The number of instances, by the ID of the member. */
  candidates(view: View, counts = instanceCounts(view)): Candidate[] {
    const pools = memberPools(view);
    const full = membersWarning(view, 'diskFull');
    const networks = memberNetworks(view, this.thisMember.name);
    return listNodes(view).map((node) => ({
      name: node.name,
      unavailable: this.unavailability(node, full),
      isRestarting: !this.peers.isServing(node),
      stalled: this.peers.presenceOf(node)?.stalled,
      scheduler: node.config['scheduler.instance'] ?? 'all',
      groups: node.groups,
      architectures: supportedArchitectures(architectureOf(node.arch)).map(architectureId),
      instanceCount: counts.get(node.id) ?? 0,
      pools: pools.get(node.id) ?? new Set(),
      networks: networks.get(node.name) ?? new Set(),
    }));
  }

  /** A project, pools and networks that do not exist limit nothing: a plan may create them, and the creation reports them better. */
  wish(view: View, project: string, needs: Needs): Wish {
    const known = knownPools(view);
    const disks = devicesOfType(needs.devices, 'disk').map(([, device]) => device);
    const pools = disks.map((device) => device['pool'] ?? '');
    const { networkProject, groups } = projectRules(view, project);
    const networks = devicesOfType(needs.devices, 'nic').map(([, device]) => device['network'] ?? '');
    return {
      group: needs.group,
      allowedGroups: groups,
      labelled: needs.labelled,
      architectures: needs.architectures,
      pools: pools.filter((name) => known.has(name)),
      paths: disks.map((device) => device['source'] ?? '').filter((source) => source.startsWith('/')),
      networks: networks.filter((name) => isNetwork(view, networkProject, name)).map((name) => networkKey(networkProject, name)),
    };
  }

  private unavailability(node: NodeRecord, full: ReadonlySet<number>): string | undefined {
    if (isWitness(node)) return 'is a witness';
    if (node.state === 'pending') return 'is still joining';
    if (node.state !== 'created') return `is ${node.state}`;
    if (!this.peers.isUp(node)) return 'cannot be reached';
    if (this.peers.isStalled(node) || hasStalledSystem(this.peers.presenceOf(node))) return 'gets no answer from its system disk';
    if (this.peers.presenceOf(node)?.phase === 'stopping') return 'is shutting down';
    return full.has(node.id) || this.peers.isFull(node) ? 'has a full disk' : undefined;
  }
}
