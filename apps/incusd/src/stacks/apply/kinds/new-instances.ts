import { labelKey, labelledOf } from '@incus/scheduler/layout.js';
import { volumeDisks } from '@incus/db/repositories/admission/disk-volumes.js';
import { Inject, Injectable } from '@nestjs/common';
import { INSTANCE_TYPES } from '@incus/drivers/instance/instance-types.js';
import { APPLY_KEYS, type ApplyObject } from '@incus/api/server/apply.js';
import { architectureId, architectureName, architectureOfNode } from '@incus/api/values/architecture.js';
import { expand, findInstance, insertInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { getNode } from '@incus/db/repositories/cluster/nodes.repository.js';
import { effectiveProject, getProject } from '@incus/db/repositories/projects/projects.repository.js';
import { writesHostPath } from '@incus/db/repositories/stacks/stack-member.repository.js';
import { getStoragePool } from '@incus/db/repositories/storage/storage-pools.repository.js';
import { insertStorageVolume } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { DevicesMap } from '@incus/api/values/config-map.js';
import { blocks } from '@incus/api/projects/project-restrictions.js';
import { RECREATE_KEY, SERVICE_KEY } from '@incus/api/server/stack.js';
import { demandReferences } from '../../../core/access/referenced-objects.js';
import { clock } from '../../../core/clock.js';
import { ConfigChecks } from '../../../instances/admission/config-checks.js';
import { admit, layered } from '../../../instances/admission/instance-admission.js';
import { devicesOfType, rootDisk } from '../../../instances/core/device-selectors.js';
import { withImageDefaults } from '../../../instances/core/image-defaults.js';
import { requestedProfiles } from '../../../instances/core/requested-profiles.js';
import { noMemberFault, PlacementPlanner } from '../../../instances/placement/placement-planner.js';
import { checkTarget } from '../../../core/member/member-targets.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { type Outcome, posted } from '../core/kind.js';
import { collectionUrl, markOf, withTarget } from '../../../projects/stacks/object-names.js';
import type { Scene } from '../core/scene.js';
import { HostPaths } from '../../../instances/devices/host-paths.js';
import { membersWithPorts } from '../../../instances/placement/taken-ports.js';
import { InstanceImages } from './instance-images.js';
import { startSteps } from './instance-steps.js';
import { plannedLifetime } from '@incus/api/instances/lifetime-rules.js';

/** The other new instances that must be on the same member. */
function companionsOf(scene: Scene, wanted: ApplyObject): ApplyObject[] {
  const labelOf = ({ project, name, config }: ApplyObject): string | undefined => {
    const labelled = labelledOf(project, name, { ...config, [APPLY_KEYS.set]: markOf(scene.facts.markPrefix, { ...wanted, name }) });
    return labelled?.rule.policy === 'together' ? labelKey(labelled) : undefined;
  };
  const label = labelOf(wanted);
  return scene.facts.objects
    .filter((one) => label !== undefined && one.kind === 'instance' && one.name !== wanted.name && labelOf(one) === label)
    .filter((one) => scene.read((view) => findInstance(view, one.project, one.name)) === undefined);
}

const hostDisks = (devices: DevicesMap) => Object.entries(devices).filter(([, device]) => writesHostPath(device));

/** Their published ports, their host paths, and their volumes that exist, decide the member too. */
const devicesOfCompanions = (scene: Scene, wanted: ApplyObject): DevicesMap =>
  Object.fromEntries(
    companionsOf(scene, wanted).flatMap(({ name, devices }) =>
      [...devicesOfType(devices, 'proxy'), ...volumeDisks(devices), ...hostDisks(devices)].map(([device, options]) => [
        `${name}/${device}`,
        options,
      ]),
    ),
  );

/** The creation itself knows only its own devices. @returns Empty if it may choose, or the caller may name no member. */
function targetForCompanions(scene: Scene, wanted: ApplyObject, member: string): string {
  const devices = devicesOfCompanions(scene, wanted);
  return scene.read((view) => {
    if (membersWithPorts(view, devices).size === 0 && volumeDisks(devices).length + hostDisks(devices).length === 0) return '';
    return blocks(getProject(view, wanted.project).config, 'restricted.cluster.target') ? '' : member;
  });
}

/** Plans the creation of instances. */
@Injectable()
export class NewInstances {
  constructor(
    @Inject(ConfigChecks) private readonly checks: ConfigChecks,
    @Inject(InstanceImages) private readonly images: InstanceImages,
    @Inject(PlacementPlanner) private readonly placement: PlacementPlanner,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  /** The member that has the instance, or that would get it now. @throws Fault */
  async memberOf(scene: Scene, wanted: ApplyObject): Promise<string> {
    const { project, name, location } = wanted;
    const existing = scene.read((view) => findInstance(view, project, name));
    if (existing !== undefined) return existing.location;
    if (!this.thisMember.isClustered) return this.thisMember.name;
    const { type, expanded, architectures } = await this.draft(scene, wanted);
    scene.read((view) => checkTarget(view, scene.callerOf(wanted), location));
    const devices = { ...expanded.devices, ...devicesOfCompanions(scene, wanted) };
    const config = { ...expanded.config, [APPLY_KEYS.set]: markOf(scene.facts.markPrefix, wanted) };
    const planned = { project, name, type, config, devices, architectures, target: location };
    const [placement] = await this.placement.on(await scene.rehearsal()).plan(scene.callerOf(wanted), [planned]);
    if (placement?.chosen === undefined) throw noMemberFault(placement ?? { chosen: undefined, refused: new Map() });
    return placement.chosen;
  }

  async create(scene: Scene, wanted: ApplyObject): Promise<Outcome> {
    const { project, name, ephemeral, image, devices } = wanted;
    const [rehearsal, description] = [await scene.rehearsal(), wanted.description ?? ''];
    const checks = this.checks.on(rehearsal);
    const { type, own, expanded, profiles, architectures } = await this.draft(scene, wanted);
    const member = await this.memberOf(scene, wanted);
    const nodeId = scene.read((view) => getNode(view, member)).id;
    const isElsewhere = nodeId !== this.thisMember.id;
    if (!isElsewhere) await checks.runnable(type);
    await checks.raw(wanted);
    await rehearsal.transaction(async (tx) => {
      await HostPaths.during((paths) =>
        admit(tx, checks, { project, name, type, nodeId, ...layered(own, expanded) }, { isElsewhere, paths }),
      );
      const common = { name, type, nodeId, description, createdAt: clock.timestamp() };
      const architecture = architectureId(architectureName(architectures?.[0] ?? architectureOfNode(process.arch)));
      const place = { project: getProject(tx, project), profileProject: effectiveProject(tx, project, 'profiles') };
      await insertInstance(tx, { ...common, ...place, architecture, ephemeral, config: own.config, devices: own.devices, profiles });
      const { name: pool } = getStoragePool(tx, nodeId, rootDisk(expanded.devices)[1]['pool'] ?? '');
      await insertStorageVolume(tx, { ...common, pool, project, contentType: INSTANCE_TYPES[type].volumeContent, config: {} });
    });
    const lifetime = rehearsal.readNow((view) => plannedLifetime(getProject(view, project).config, wanted.config));
    const recreates = scene.facts.isCompose && SERVICE_KEY in wanted.config && !(RECREATE_KEY in expanded.config);
    const config =
      image === '' ? wanted.config : { ...wanted.config, ...(recreates && { [RECREATE_KEY]: 'true' }), [APPLY_KEYS.image]: image };
    const body = { name, type, description, ephemeral, config, devices, profiles, architecture: wanted.architecture };
    const target = this.thisMember.isClustered ? wanted.location || targetForCompanions(scene, wanted, member) : '';
    const { steps } = posted(wanted, { ...body, source: wanted.source ?? { type: 'none' } }, withTarget(collectionUrl(wanted), target));
    return {
      steps: [...steps, ...(wanted.state === 'running' || wanted.state === 'once' ? startSteps(wanted) : [])],
      differences: [
        ...(image === '' ? [] : [{ field: 'image', from: '', to: image }]),
        ...(lifetime ? [{ field: 'lifetime', from: '', to: `${lifetime.action} after ${lifetime.duration}` }] : []),
      ],
      location: this.thisMember.isClustered ? member : '',
    };
  }

  private async draft(scene: Scene, wanted: ApplyObject) {
    const { project, devices } = wanted;
    const { image, architectures } = await this.images.require(scene, wanted, wanted.type);
    const type = wanted.type === 'virtual-machine' ? wanted.type : (image?.type ?? 'container');
    const profiles = wanted.profiles ?? image?.profiles ?? ['default'];
    return scene.read((view) => {
      demandReferences(view, scene.callerOf(wanted), project, { config: wanted.config, devices, profiles });
      const contents = requestedProfiles(view, effectiveProject(view, project, 'profiles'), profiles);
      const own = withImageDefaults(wanted, contents, image);
      const allowed = wanted.architecture === '' ? architectures : [wanted.architecture];
      return { type, profiles, own, expanded: expand(own, contents), architectures: allowed } as const;
    });
  }
}
