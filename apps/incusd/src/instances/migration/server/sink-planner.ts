import { randomUUID } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { Fault, invalid } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { InstancesPost } from '@incus/api/instances/instance.js';
import { architectureId, architectureName, architectureOfNode } from '@incus/api/values/architecture.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { expand } from '@incus/db/repositories/instances/instances.repository.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { Caller } from '../../../core/access/caller.js';
import { demandReferences } from '../../../core/access/referenced-objects.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { InstanceVolumes } from '../../../storage/instance-volumes/instance-volumes.port.js';
import { StoreOf } from '../../../core/store.port.js';
import { ConfigChecks, type Known } from '../../admission/config-checks.js';
import { withTrustedVolatile } from '../../admission/guarded-volatile.js';
import { isOfThePast } from '../../exports/restore-plan.js';
import { requireForeignMemory } from '../../core/arriving-state.js';
import { withOwnIdentity } from '../../core/own-identity.js';
import { requestedProfiles } from '../../core/requested-profiles.js';
import { type Draft, type NewInstancePlan, NewInstancePlanner, requireFreeName } from '../../create/new-instance-planner.js';
import { requireMovable } from '../live/live-moves.service.js';
import { reportOutdated } from '../../devices/device-rules.js';
import { HostPaths } from '../../devices/host-paths.js';
import { refreshMark, reportLostRoutes, type RoutedConfig, routesForArrival, routesForCopy } from '../../core/own-routes.js';
import { warnOfSharedRoutes } from '../../core/shared-routes.js';
import { warnOfEmptyEgress, warnOfLiftedEgress } from '../../core/lifted-egress.js';
import { warnOfFirstSchedule } from '../../../storage/snapshots/idle-schedules.js';

/** Plans a new instance that arrives by migration. */
@Injectable()
export class SinkPlanner {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ConfigChecks) private readonly checks: ConfigChecks,
    @Inject(NewInstancePlanner) private readonly planner: NewInstancePlanner,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  /** @throws Fault */
  async plan(caller: Caller, post: InstancesPost, name: string, known: Known): Promise<NewInstancePlan> {
    const type = post.type === '' ? 'container' : post.type;
    await this.checks.runnable(type);
    const pools = this.volumes.poolNames();
    const planIn = (view: View, paths: HostPaths): NewInstancePlan => {
      const project = getProject(view, caller.project);
      const { profileProject } = requireFreeName(view, project.name, name);
      const profileNames = post.profiles ?? ['default'];
      const profiles = requestedProfiles(view, profileProject, profileNames);
      const devices = withRoot(post.devices, expand({ config: {}, devices: post.devices }, profiles).devices, pools);
      const { config, lostRoutes } = arrivingRoutes(view, caller, post, known);
      const own = { config: withOwnIdentity(view, withTrustedVolatile(project, type, config)), devices };
      const { ephemeral, description } = post;
      const draft: Draft = {
        ...{ project, profileProject, name, type, ephemeral, description, ...own },
        architecture: architectureId(architectureName(post.architecture === '' ? architectureOfNode(process.arch) : post.architecture)),
        profiles: profileNames,
        isRestore: known.outdated !== undefined,
        isArriving: known.isArriving === true,
        expanded: expand(own, profiles),
      };
      const { config: stored = {}, devices: knownDevices = {}, isArriving = false } = known;
      const outdated = this.planner.admit(view, draft, { stored, knownDevices, isArriving, paths, trusted: own.config });
      if (paths.isComplete) reportLostRoutes(caller, name, lostRoutes);
      if (paths.isComplete) warnOfSharedRoutes(view, caller, { project: caller.project, name, config: own.config });
      if (paths.isComplete) reportOutdated(caller, name, outdated);
      const arriving = { project: project.name, name, expandedConfig: draft.expanded.config };
      if (paths.isComplete && known.source !== undefined) warnOfLiftedEgress(view, caller, known.source, arriving);
      else if (paths.isComplete) warnOfEmptyEgress(caller, post.config);
      if (paths.isComplete) warnOfFirstSchedule(view, caller, arriving);
      return this.planner.plan(view, draft, arrivingConfig(own.config, post), own.config['volatile.uuid'] || randomUUID());
    };
    const plan = await HostPaths.during((paths) => this.store.read((view) => planIn(view, paths)));
    this.store.readNow((view) => demandReferences(view, caller, caller.project, plan.instance));
    this.volumes.checkPool(plan.volume.pool);
    if (post.source.live === true) {
      if (this.thisMember.isEvacuated) throw new Fault('forbidden', 'Cluster member is evacuated', coded('member-evacuated'));
      requireForeignMemory(this.store.readNow((view) => getProject(view, caller.project)));
      requireMovable(plan.nics, () => false);
    }
    return plan;
  }
}

/** Clients send the UUID of the source only for a move or a refresh. A copy between members has lost the routes of its source already. */
function arrivingRoutes(view: View, caller: Caller, post: InstancesPost, { isArriving }: Known): RoutedConfig {
  const { config, source } = post;
  if (isArriving !== true) return { config, lostRoutes: [] };
  const isMove = Boolean(config['volatile.uuid']) && source.refresh !== true;
  return isMove
    ? routesForArrival(view, caller, config, { project: caller.project, mayShare: true })
    : routesForCopy({ ...config, ...refreshMark(post) }, config);
}

function arrivingConfig(config: ConfigMap, { source }: InstancesPost): ConfigMap {
  const baseImage = source['base-image'] ?? '';
  return {
    'volatile.cloud-init.instance-id': randomUUID(),
    ...Object.fromEntries(Object.entries(config).filter(([key]) => !isOfThePast(key))),
    ...(baseImage === '' ? {} : { 'volatile.base_image': baseImage }),
    'volatile.apply_template': 'copy',
    'volatile.last_state.idmap': '[]',
  };
}

/** If the server has exactly one pool, an instance without a root disk or without its pool gets that one. */
function withRoot(devices: DevicesMap, expanded: DevicesMap, pools: readonly string[]): DevicesMap {
  const root = Object.entries(devices).find(([, device]) => device['type'] === 'disk' && device['path'] === '/');
  const [only, ...others] = pools;
  if (root !== undefined) {
    if ((root[1]['pool'] ?? '') !== '' || only === undefined || others.length > 0) return devices;
    return { ...devices, [root[0]]: { ...root[1], pool: only } };
  }
  if (Object.values(expanded).some((device) => device['type'] === 'disk' && device['path'] === '/')) return devices;
  if (only === undefined || others.length > 0) throw invalid("Can't find a storage pool for the instance to use", coded('no-root-disk'));
  let name = 'root';
  for (let number = 0; devices[name] !== undefined; number++) name = `root${number}`;
  return { ...devices, [name]: { type: 'disk', path: '/', pool: only } };
}
