import { isDeepStrictEqual } from 'node:util';
import { randomUUID } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import type { InstancesPost } from '@incus/api/instances/instance.js';
import { quote } from '@incus/api/values/go-text.js';
import { restorableDevices } from '@incus/db/repositories/admission/volume-claims.js';
import { requireVolumeOptions } from '@incus/db/repositories/admission/project-rules.js';
import { listInstanceSnapshots } from '@incus/db/repositories/instances/instance-snapshots.repository.js';
import { expand } from '@incus/db/repositories/instances/instances.repository.js';
import type { ProfileDefinition } from '@incus/db/repositories/projects/profiles.repository.js';
import { effectiveProject, getProject } from '@incus/db/repositories/projects/projects.repository.js';
import { getStorageVolume } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { isCopyOfService, withoutIdentity } from '@incus/api/server/copy-rules.js';
import type { Caller } from '../../../core/access/caller.js';
import { demandReferences } from '../../../core/access/referenced-objects.js';
import { InstanceVolumes } from '../../../storage/instance-volumes/instance-volumes.port.js';
import { StoreOf } from '../../../core/store.port.js';
import { ConfigChecks } from '../../admission/config-checks.js';
import { withTrustedVolatile } from '../../admission/guarded-volatile.js';
import { withOwnIdentity } from '../../core/own-identity.js';
import { requestedProfiles } from '../../core/requested-profiles.js';
import { type Draft, type NewInstancePlan, NewInstancePlanner, requireFreeName } from '../../create/new-instance-planner.js';
import { SpecBuilder } from '../../spec/spec-builder.js';
import { copiedConfig, copiesSnapshots, type CopySource, findSource, sourceNameOf } from './copy-source.js';
import { ownVolumeNames, planDependentCopies } from '../../../storage/dependents/dependent-copies.js';
import { withFurtherDisks } from '../../../storage/core/dependent-rules.js';
import { reportOutdated } from '../../devices/device-rules.js';
import { HostPaths } from '../../devices/host-paths.js';
import { rescueNics } from './rescue-nics.js';
import { routesForCopy } from '../../core/own-routes.js';
import { warnOfSharedRoutes } from '../../core/shared-routes.js';
import { warnOfLiftedEgress } from '../../core/lifted-egress.js';
import { markLaterVolumes } from '@incus/db/repositories/admission/deleted-volumes.js';

export interface CopyPlan extends NewInstancePlan {
  readonly source: CopySource;
  readonly profiles: readonly ProfileDefinition[];
}

/** Plans the copy of an instance or snapshot of this member. */
@Injectable()
export class CopyPlanner {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(ConfigChecks) private readonly checks: ConfigChecks,
    @Inject(NewInstancePlanner) private readonly planner: NewInstancePlanner,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
  ) {}

  /** @throws Fault */
  async plan(caller: Caller, post: InstancesPost, name: string): Promise<CopyPlan> {
    const sourceName = sourceNameOf(caller, post);
    const original = await this.store.read((view) => findSource(view, sourceName));
    await this.checks.raw(post, original.snapshot ?? original.instance);
    return HostPaths.during((paths) =>
      this.store.read((view) => this.planInstance(view, caller, post, name, findSource(view, sourceName), paths)),
    );
  }

  private planInstance(view: View, caller: Caller, post: InstancesPost, name: string, source: CopySource, paths: HostPaths): CopyPlan {
    // The clients repeat the flag of the source. A container's copy never has its memory.
    const isSavedContainer = source.instance.type === 'container' && (source.snapshot ?? source.instance).stateful;
    if (post.stateful && !isSavedContainer && source.instance.name !== name) {
      throw invalid(`Instance name cannot be changed during stateful copy (${quote(source.instance.name)} to ${quote(name)})`);
    }
    const project = getProject(view, caller.project);
    const { profileProject } = requireFreeName(view, project.name, name);
    const profileNames = post.profiles ?? source.instance.profiles;
    const profiles = requestedProfiles(view, profileProject, profileNames);
    const from = source.snapshot ?? source.instance;
    const copied = copiedConfig(from.config);
    // For a refresh, clients send the volatile keys of the source along.
    const given = withTrustedVolatile(project, source.instance.type, { ...copied, ...post.config }, copied);
    const place = { project: project.name, nodeId: source.instance.nodeId, type: source.instance.type };
    const stored =
      source.snapshot === undefined
        ? from.devices
        : restorableDevices(view, place, markLaterVolumes(view, source.instance, source.snapshot));
    // Clients send the devices of the source along.
    const changed = Object.entries(post.devices).filter(([device, options]) => !isDeepStrictEqual(options, from.devices[device]));
    const [here, there] = [project.name, source.instance.project].map((one) => effectiveProject(view, one, 'storage.volumes'));
    const isBeside = here === there;
    const requested = {
      config: withOwnIdentity(view, routesForCopy(given, from.config).config),
      devices: withFurtherDisks({
        before: from.devices,
        after: {
          ...stored,
          ...(isBeside && ownVolumeNames(source.instance, stored, name)),
          ...Object.fromEntries(changed),
          ...rescueNics(source, post),
        },
      }),
    };
    const own = isCopyOfService(source.instance, name) ? withoutIdentity(requested, from) : requested;
    demandReferences(view, caller, project.name, { ...own, profiles: profileNames });
    const { type, architecture } = source.instance;
    const { ephemeral, description } = post;
    const draft: Draft = {
      ...{ project, profileProject, name, type, architecture, ephemeral, description, ...own },
      profiles: profileNames,
      isRestore: source.snapshot !== undefined,
      expanded: expand(own, profiles),
    };
    const dependents = planDependentCopies(view, source, { project: project.name, nodeId: source.instance.nodeId, devices: own.devices });
    const outdated = this.planner.admit(view, draft, {
      paths,
      volumes: dependents.map(({ to }) => to),
      stored: { ...source.instance.expandedConfig, ...from.config },
      knownDevices: { ...source.instance.expandedDevices, ...from.devices },
      trusted: own.config,
      snapshots: copiesSnapshots(post, source) ? listInstanceSnapshots(view, source.instance.id).length : 0,
    });
    if (paths.isComplete) warnOfSharedRoutes(view, caller, { project: project.name, name, config: own.config });
    const baseImage = post.source['base-image'] ?? '';
    const plan = this.planner.plan(view, draft, {
      'volatile.last_state.idmap': '[]',
      ...own.config,
      ...(baseImage === '' ? {} : { 'volatile.base_image': baseImage }),
      'volatile.apply_template': 'copy',
      'volatile.cloud-init.instance-id': randomUUID(),
    });
    const { volume } = plan;
    this.volumes.checkPool(volume.pool);
    const { config } = getStorageVolume(view, this.specs.volumeOf(source.instance));
    requireVolumeOptions(view, { project: project.name, pool: volume.pool, config });
    if (paths.isComplete) reportOutdated(caller, name, outdated);
    if (paths.isComplete) warnOfLiftedEgress(view, caller, source.instance, plan.nics);
    return { ...plan, source, profiles };
  }
}
