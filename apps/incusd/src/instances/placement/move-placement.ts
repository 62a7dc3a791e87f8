import { Inject, Injectable } from '@nestjs/common';
import type { InstancePost } from '@incus/api/instances/instance.js';
import { expand, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { getNode, type NodeRecord } from '@incus/db/repositories/cluster/nodes.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { place, suitable } from '@incus/scheduler/placement.js';
import type { Caller } from '../../core/access/caller.js';
import { checkTarget } from '../../core/member/member-targets.js';
import { StoreOf } from '../../core/store.port.js';
import { PlacementFacts } from '../core/placement-facts.js';
import { layoutFor, movedLabelled, requireMovePlacement } from '../core/placement-rules.js';
import { requestedProfiles } from '../core/requested-profiles.js';
import { cannotMove, MemoryObstacles } from './memory-obstacles.js';
import { ClusterCpus } from './cluster-cpus.service.js';
import { noMemberFault } from './placement-planner.js';
import { PlacementScriptlet } from './placement-scriptlet.js';
import { portObstacles } from './taken-ports.js';

/** Chooses or checks the target of a move that a client asks for. */
@Injectable()
export class MovePlacement {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PlacementFacts) private readonly facts: PlacementFacts,
    @Inject(PlacementScriptlet) private readonly scriptlet: PlacementScriptlet,
    @Inject(ClusterCpus) private readonly cpus: ClusterCpus,
    @Inject(MemoryObstacles) private readonly memory: MemoryObstacles,
  ) {}

  /** For a container, before anything is copied. @throws Fault `invalid` */
  async requireMemoryFits(container: InstanceRecord, target: NodeRecord): Promise<void> {
    const obstacle = await this.memory.of(container, target);
    if (obstacle !== undefined) throw cannotMove(obstacle, 'required');
  }

  /**
   * @param target A member's name, or `@GROUP` for a member other than the current one.
   * @throws Fault `not-found`, `invalid`, `forbidden`; `internal` when no member is suitable
   */
  async choose(
    caller: Caller,
    instance: InstanceRecord,
    post: InstancePost,
    target: string,
  ): Promise<{ readonly node: NodeRecord; readonly group: string }> {
    const [project, group] = [post.project || instance.project, target.startsWith('@') ? target.slice(1) : ''];
    const { name, type, architecture, expandedConfig: config, expandedDevices: devices, location } = instance;
    const unfit = post.live && group !== '' ? (await this.cpus.refusals([instance])).get(instance.id) : undefined;
    const { candidates, wish, layout } = this.store.readNow((view) => {
      checkTarget(view, caller, target, project);
      const after = afterMove(view, instance, post);
      // Before a running instance is stopped for the move.
      if (group === '') requireMovePlacement(view, { before: instance, after, isScheduled: false }, getNode(view, target).id);
      const labelled = movedLabelled(instance, after);
      return {
        candidates: this.facts.candidates(view),
        wish: {
          ...this.facts.wish(view, project, { devices, architectures: [architecture], group, labelled }),
          unfit,
          takenPorts: portObstacles(view, instance),
        },
        layout: layoutFor(view, labelled),
      };
    });
    const request = { reason: 'relocation', project, name, type, config, devices } as const;
    // The scriptlet can only reject a named member.
    const member = await this.scriptlet.choose(request, group === '' ? [target] : suitable(candidates, wish, layout));
    if (group === '') return { node: this.store.readNow((view) => getNode(view, target)), group };
    const others = candidates.filter((candidate) => candidate.name !== location);
    const placement = place(member === undefined ? others : candidates, { ...wish, member }, layout);
    const { chosen } = placement;
    if (chosen === undefined) throw noMemberFault(placement);
    return { node: this.store.readNow((view) => getNode(view, chosen)), group };
  }
}

function afterMove(view: View, instance: InstanceRecord, post: InstancePost): Pick<InstanceRecord, 'project' | 'name' | 'expandedConfig'> {
  const project = post.project || instance.project;
  const profiles = requestedProfiles(view, effectiveProject(view, project, 'profiles'), post.Profiles ?? instance.profiles);
  const { config } = expand({ config: { ...instance.config, ...post.Config }, devices: {} }, profiles);
  return { project, name: post.name || instance.name, expandedConfig: config };
}
