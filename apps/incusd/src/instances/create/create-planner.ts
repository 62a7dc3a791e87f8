import { randomUUID } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { faultFrom, invalid } from '@incus/base/fault.js';
import type { InstancesPost } from '@incus/api/instances/instance.js';
import { architectureId, architectureName, architectureOfNode } from '@incus/api/values/architecture.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { expand } from '@incus/db/repositories/instances/instances.repository.js';
import { getProject, type ProjectRecord } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { demandReferences } from '../../core/access/referenced-objects.js';
import type { SourceImage } from '../images/image-source.port.js';
import { InstanceVolumes } from '../../storage/instance-volumes/instance-volumes.port.js';
import { StoreOf } from '../../core/store.port.js';
import { ConfigChecks } from '../admission/config-checks.js';
import { withImageDefaults } from '../core/image-defaults.js';
import { PendingNames } from '../core/pending-names.js';
import { requestedProfiles } from '../core/requested-profiles.js';
import { type Draft, type NewInstancePlan, NewInstancePlanner, requireFreeName } from './new-instance-planner.js';
import { withImageKeys } from '../oci/image-keys.js';
import { HostPaths } from '../devices/host-paths.js';
import { warnOfSharedRoutes } from '../core/shared-routes.js';
import { warnOfFirstSchedule } from '../../storage/snapshots/idle-schedules.js';

/** Plans an instance that is created empty or from an image. */
@Injectable()
export class CreatePlanner {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ConfigChecks) private readonly checks: ConfigChecks,
    @Inject(PendingNames) private readonly names: PendingNames,
    @Inject(NewInstancePlanner) private readonly planner: NewInstancePlanner,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
  ) {}

  /**
   * @param disks Devices for the volumes that were made from the image's additional disks.
   * @param imageKeys The keys of an OCI image. @throws Fault
   */
  async plan(
    caller: Caller,
    post: InstancesPost,
    image: SourceImage | undefined,
    disks: DevicesMap = {},
    imageKeys?: ConfigMap,
  ): Promise<NewInstancePlan> {
    const type = post.type === '' ? (image?.type ?? 'container') : post.type;
    if (image !== undefined && image.type !== type)
      throw invalid('Requested image\'s type "' + image.type + '" doesn\'t match instance type "' + type + '"');
    const name = this.names.choose(caller.project, post.name);
    await this.checks.runnable(type);
    await this.checks.raw(post);
    const architecture = architectureName(
      post.architecture !== '' ? post.architecture : (image?.architecture ?? architectureOfNode(process.arch)),
    );
    const planIn = (view: View, paths: HostPaths): NewInstancePlan => {
      const project = projectOf(view, caller.project);
      const { profileProject } = requireFreeName(view, project.name, name);
      const profileNames = post.profiles ?? image?.profiles ?? ['default'];
      demandReferences(view, caller, project.name, { config: post.config, devices: post.devices, profiles: profileNames });
      const profiles = requestedProfiles(view, profileProject, profileNames);
      const keys = imageKeys === undefined ? post.config : withImageKeys(post.config, profiles, imageKeys);
      const own = withImageDefaults({ ...post, config: keys, devices: { ...post.devices, ...disks } }, profiles, image);
      const { config, devices, ephemeral, description } = own;
      const draft: Draft = {
        ...{ project, profileProject, name, type, ephemeral, description, config, devices },
        architecture: architectureId(architecture),
        profiles: profileNames,
        expanded: expand(own, profiles),
      };
      this.planner.admit(view, draft, { paths });
      if (paths.isComplete) warnOfSharedRoutes(view, caller, { project: project.name, name, config });
      const plan = this.planner.plan(view, draft, {
        ...Object.fromEntries(Object.entries(image?.properties ?? {}).map(([key, value]) => [`image.${key}`, value])),
        ...config,
        ...(image === undefined ? {} : { 'volatile.base_image': image.fingerprint }),
        'volatile.apply_template': 'create',
        'volatile.cloud-init.instance-id': randomUUID(),
        'volatile.last_state.idmap': '[]',
      });
      this.volumes.checkPool(plan.volume.pool);
      if (paths.isComplete) warnOfFirstSchedule(view, caller, plan.nics);
      return plan;
    };
    return HostPaths.during((paths) => this.store.read((view) => planIn(view, paths)));
  }
}

function projectOf(view: View, name: string): ProjectRecord {
  try {
    return getProject(view, name);
  } catch (error) {
    throw faultFrom('Failed loading project', error);
  }
}
