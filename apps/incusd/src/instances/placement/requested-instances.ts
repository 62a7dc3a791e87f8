import { Injectable } from '@nestjs/common';
import type { InstancesPost } from '@incus/api/instances/instance.js';
import { architectureOf } from '@incus/api/values/architecture.js';
import { splitSnapshotName } from '@incus/api/values/names.js';
import { getInstanceSnapshot } from '@incus/db/repositories/instances/instance-snapshots.repository.js';
import { expand, findInstance, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { labelledOf } from '@incus/scheduler/layout.js';
import type { Caller } from '../../core/access/caller.js';
import { demandInstanceFiles } from '../../core/access/referenced-objects.js';
import { ImageSource, isRemote } from '../images/image-source.port.js';
import { StoreOf } from '../../core/store.port.js';
import { withImageDefaults } from '../core/image-defaults.js';
import { layoutFor } from '../core/placement-rules.js';
import { requestedProfiles } from '../core/requested-profiles.js';
import type { PlannedInstance } from './placement-planner.js';

type Layer = Pick<InstanceRecord, 'config' | 'devices'>;

/** Reads from a `POST /1.0/instances` what its placement depends on. */
@Injectable()
export class RequestedInstances {
  constructor(
    @StoreOf private readonly store: Store,
    @ImageSource private readonly images: ImageSource,
  ) {}

  /** @param target A member's name, `@GROUP`, or empty. @throws Fault `not-found` for an image or a profile */
  async describe(caller: Caller, post: InstancesPost, target: string): Promise<PlannedInstance> {
    const { source } = post;
    const image = source.type === 'image' && !isRemote(source) ? await this.images.find(caller, source) : undefined;
    const offered = post.architecture === '' && isRemote(source) ? await this.images.architectures(caller, source, post.type) : undefined;
    return this.store.read((view) => {
      const copy = copyOf(view, caller, post);
      const profiles = profilesOf(view, caller, post.profiles ?? copy?.source.profiles ?? image?.profiles ?? ['default']);
      const { config, devices } = expand(copy?.own ?? withImageDefaults(post, profiles, image), profiles);
      const architecture = post.architecture || (copy === undefined ? image?.architecture : architectureOf(copy.source.architecture));
      const architectures = architecture === undefined ? offered : [architecture];
      return { project: caller.project, name: post.name, type: post.type, config, devices, architectures, target };
    });
  }

  /** Whether a placement rule speaks against making a copy on the member of its source. */
  mustLeaveSource(caller: Caller, post: InstancesPost): boolean {
    return this.store.readNow((view) => {
      const copy = copyOf(view, caller, post);
      if (copy === undefined) return false;
      const { config } = expand(copy.own, profilesOf(view, caller, post.profiles ?? copy.source.profiles));
      const labelled = labelledOf(caller.project, post.name, config);
      return layoutFor(view, labelled).judge(labelled, copy.source.location).cost > 0;
    });
  }
}

const profilesOf = (view: View, { project }: Caller, names: readonly string[]): ReturnType<typeof requestedProfiles> =>
  requestedProfiles(view, effectiveProject(view, project, 'profiles'), names);

/** Undefined unless the request makes a new instance from one that exists. */
function copyOf(view: View, caller: Caller, post: InstancesPost): { readonly source: InstanceRecord; readonly own: Layer } | undefined {
  if (post.source.type !== 'copy' || !post.source.source) return undefined;
  if (post.source.refresh === true && findInstance(view, caller.project, post.name) !== undefined) return undefined;
  const project = post.source.project || caller.project;
  const { parent, snapshot } = splitSnapshotName(post.source.source);
  demandInstanceFiles(caller, project, parent);
  const source = findInstance(view, project, parent);
  if (source === undefined) return undefined;
  const from = snapshot === undefined ? source : getInstanceSnapshot(view, project, parent, snapshot).snapshot;
  return { source, own: { config: { ...from.config, ...post.config }, devices: { ...from.devices, ...post.devices } } };
}
