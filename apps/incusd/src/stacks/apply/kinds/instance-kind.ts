import { Inject, Injectable } from '@nestjs/common';
import { conflict, invalid } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import { type InstanceSource, isInstanceTypeName } from '@incus/api/instances/instance.js';
import { APPLY_KEYS, type ApplyName, type ApplyObject, type ApplyStep } from '@incus/api/server/apply.js';
import { rollbackChoiceOf } from '@incus/api/server/stack-rollback-key.js';
import { architectureName, architectureOf } from '@incus/api/values/architecture.js';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import { findNodeById } from '@incus/db/repositories/cluster/nodes.repository.js';
import { dependentsOf } from '@incus/db/repositories/storage/dependent-volumes.js';
import {
  deleteInstance,
  findInstance,
  findInstanceById,
  type InstanceRecord,
  updateInstance,
} from '@incus/db/repositories/instances/instances.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import { findStorageVolume } from '@incus/db/repositories/storage/storage-volume-rows.js';
import { deleteStorageVolume } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import { demandReferences } from '../../../core/access/referenced-objects.js';
import { ConfigChecks } from '../../../instances/admission/config-checks.js';
import { rootVolumeOf } from '../../../instances/core/root-volume.js';
import { refuseTakenAddresses } from '../../../instances/devices/nic/nic-conflicts.js';
import { hasDataOnRoot, unkeptPaths } from '../../../instances/oci/image-volumes.js';
import { editedInstance, putOf } from '../../../instances/update/edited-instance.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { editOf, editStep } from '../../../projects/stacks/differences.js';
import { deleted, type Found, type Kind, type Outcome, requireSame } from '../core/kind.js';
import { objectUrl } from '../../../projects/stacks/object-names.js';
import type { Scene } from '../core/scene.js';
import { contentOf, type InstanceContent, restartKeys, wantedContent } from './instance-content.js';
import { imageChange } from './instance-image-change.js';
import { InstanceImages } from './instance-images.js';
import { PlannedPorts } from './instance-ports.js';
import { InstanceStates } from './instance-states.js';
import { dependencySteps, mayBeJob, startStep, startSteps, stopStep, trialStep } from './instance-steps.js';
import { NewInstances } from './new-instances.js';
import { isApplication } from '@incus/api/instances/oci-config.js';
import { EXIT_STATUS_KEY, isBetweenRestarts } from '@incus/api/instances/restart-policy.js';
import { HostPaths } from '../../../instances/devices/host-paths.js';
import { freshRootSource, type Versions } from './fresh-roots.js';

const stateText = (isRunning: boolean): string => (isRunning ? 'running' : 'stopped');

const only = <T>(condition: boolean, ...items: T[]): T[] => (condition ? items : []);

@Injectable()
export class InstanceKind implements Kind {
  constructor(
    @Inject(ConfigChecks) private readonly checks: ConfigChecks,
    @Inject(NewInstances) private readonly creation: NewInstances,
    @Inject(InstanceImages) private readonly images: InstanceImages,
    @Inject(InstanceStates) private readonly states: InstanceStates,
    @Inject(PlannedPorts) private readonly ports: PlannedPorts,
    @ThisMemberOf private readonly thisMember: ThisMember,
  ) {}

  find(scene: Scene, object: ApplyName): Found | undefined {
    const stored = scene.read((view) => findInstance(view, object.project, object.name));
    return (
      stored && {
        config: stored.config,
        devices: stored.devices,
        contentFor: (wanted) => wantedContent(stored, wanted),
        update: async (wanted, described) =>
          this.update(scene, stored, await this.ports.chosen(scene, checked(scene, wanted)), Object.keys(described.config)),
        remove: () => remove(scene, object, stored),
      }
    );
  }

  async create(scene: Scene, given: ApplyObject): Promise<Outcome> {
    const wanted = await this.ports.chosen(scene, checked(scene, given));
    const outcome = await this.creation.create(scene, wanted);
    if (wanted.state === 'running' || wanted.state === 'once') refuseAddressesOfPruned(scene, wanted);
    await this.ports.require(scene, wanted, wanted.state === 'running' || wanted.state === 'once');
    return outcome;
  }

  /** @param ownKeys Those of the file, which a new image does not replace. */
  private async update(
    scene: Scene,
    stored: InstanceRecord,
    wanted: ApplyObject,
    ownKeys: readonly string[],
  ): Promise<Outcome | undefined> {
    this.requireSameInstance(stored, wanted);
    const { before, after, differences } = editOf(contentOf(stored), wantedContent(stored, wanted));
    const isEdited = differences.length > 0;
    const edited = isEdited ? await this.rehearse(scene, stored, wanted, after) : stored;
    // Also what the plan changes in its profiles.
    const later = restartKeys(scene.readReal((view) => findInstanceById(view, stored.id)) ?? stored, edited);
    const image = imageChange(scene, stored, wanted);
    const fresh = image === undefined ? await freshRootSource(scene, this.images, { stored, edited, wanted }) : undefined;
    const isRebuilt = image !== undefined || fresh !== undefined;
    const deletesData = isRebuilt && hasDataOnRoot(stored);
    const isForeign = stored.config[APPLY_KEYS.image] === undefined;
    if (isRebuilt) await this.requireRebuildable(scene, stored, wanted, { deletesData, isFresh: fresh !== undefined });
    else if (isForeign && wanted.source !== null && wanted.source.fingerprint !== stored.config['volatile.base_image'])
      scene.note(wanted, 'Its image is not compared, because it was not created by applying');
    if (scene.facts.isCompose && wanted.pull === 'always' && wanted.source?.server && image === undefined)
      scene.note(wanted, 'Its image is pulled after this plan. A newer one replaces its root disk, and restarts it');
    const runs = await this.states.isRunning(scene, stored);
    const follows = wanted.restarts_with.some((name) => scene.restarted.has(objectUrl({ ...wanted, name })));
    const isOutdated = isRebuilt || follows || (wanted.restart && later.length > 0);
    const willRun = willItRun(wanted, stored, runs, isOutdated);
    await this.ports.require(scene, wanted, willRun);
    const devices = this.ports.release(scene, { stored, edited, wanted }, willRun) ?? before.devices;
    const staysUp = runs && willRun;
    // Only an instance that is to run is restarted: otherwise the run after an interruption would leave it stopped.
    const restarts = staysUp && (isRebuilt || (isOutdated && wanted.state !== ''));
    const pauses = !runs && isBetweenRestarts(stored.config);
    if (!isEdited && !isRebuilt && !restarts && (willRun ? runs : !runs && !(pauses && wanted.state === 'stopped'))) return undefined;
    if (willRun && !runs && scene.read((view) => findNodeById(view, stored.nodeId))?.state === 'evacuated')
      throw conflict(`It cannot start, because cluster member ${quote(stored.location)} is evacuated. Restore the member first`);
    if (willRun && !runs) refuseAddressesOfPruned(scene, wanted);
    // Without a checkpoint, the rebuild of a running instance tries the new image by itself.
    const isTried = wanted.state !== 'once';
    const isUndone = isTried && scene.facts.rollsBack;
    const stops = runs && (!willRun || restarts);
    const isStopped = stops && !(restarts && isRebuilt && isUndone);
    if (stored.ephemeral && (stops || (runs && isRebuilt))) throw invalid('It is ephemeral, so the stop that this needs would delete it');
    const url = objectUrl(wanted);
    if (restarts) scene.restarted.add(url);
    const stepsOf = (hasStop: boolean): ApplyStep[] => [
      // The rebuild of a running instance starts it too.
      ...only(fresh !== undefined && staysUp && !hasStop, ...dependencySteps(wanted)),
      ...only(hasStop || (pauses && wanted.state !== ''), stopStep(wanted, stored)),
      ...only(isEdited, editStep(url, { ...before, devices }, after)),
      ...(isRebuilt ? rebuildSteps(scene, { stored, edited, wanted }, ownKeys, fresh) : []),
      ...(willRun && (hasStop || !runs) ? startSteps(wanted) : []),
    ];
    scene.checkpointed.set(url, stepsOf(stops));
    return {
      differences: [
        ...(image === undefined ? [] : [image]),
        ...differences,
        ...only(runs !== willRun, { field: 'state', from: stateText(runs), to: stateText(willRun) }),
      ],
      needs_restart: staysUp ? later : [],
      restarts,
      deletes_data: deletesData,
      ...(fresh && { fresh_root: true }),
      steps: [...stepsOf(isStopped), ...only(isTried && (isRebuilt ? willRun && (isStopped || !runs) : restarts), trialStep(wanted))],
      undo: only(isUndone && restarts && isEdited, stopStep(wanted, stored), editStep(url, after, before), startStep(wanted)),
    };
  }

  private requireSameInstance(stored: InstanceRecord, { type, architecture, location }: ApplyObject): void {
    requireSame('type', stored.type, type);
    requireSame('architecture', architectureOf(stored.architecture), architecture && architectureName(architecture));
    if (this.thisMember.isClustered && !location.startsWith('@'))
      requireSame('location', stored.location, location, 'Move it with "incus move", or correct the file');
  }

  private async requireRebuildable(
    scene: Scene,
    stored: InstanceRecord,
    wanted: ApplyObject,
    { deletesData, isFresh }: Record<'deletesData' | 'isFresh', boolean>,
  ): Promise<void> {
    scene.demand(wanted, 'POST', objectUrl(wanted, 'rebuild'));
    if (isTrue(stored.expandedConfig['security.protection.delete']) && (deletesData || isFresh))
      throw invalid(
        `${isFresh ? 'Recreating it' : 'A different image'} would replace its root disk, but it has security.protection.delete`,
      );
    if (!isFresh) await this.images.require(scene, wanted, stored.type, true);
    for (const path of unkeptPaths(stored))
      scene.note(
        wanted,
        `Its image keeps data in ${path}, which is on no volume. The ${isFresh ? 'fresh root disk' : 'new image'} replaces it`,
      );
  }

  private async rehearse(scene: Scene, stored: InstanceRecord, wanted: ApplyObject, content: InstanceContent): Promise<InstanceRecord> {
    scene.demand(wanted, 'PUT', objectUrl(wanted));
    const rehearsal = await scene.rehearsal();
    const checks = this.checks.on(rehearsal);
    const put = { ...putOf(stored), ...content, profiles: [...content.profiles] };
    await checks.raw(put, { config: stored.expandedConfig, devices: stored.expandedDevices });
    return rehearsal.transaction(async (tx) => {
      demandReferences(tx, scene.callerOf(wanted), stored.project, put, stored);
      const after = await HostPaths.during((paths) =>
        editedInstance(tx, checks, stored, put, { paths, isElsewhere: stored.nodeId !== this.thisMember.id }),
      );
      await updateInstance(tx, stored.id, effectiveProject(tx, stored.project, 'profiles'), after);
      return after;
    });
  }
}

/** A job starts again until it has succeeded as it is described. */
function willItRun(wanted: ApplyObject, { config }: InstanceRecord, runs: boolean, isOutdated: boolean): boolean {
  const { state } = wanted;
  if (state === 'once' || (state === 'running' && mayBeJob(wanted))) return runs || isOutdated || config[EXIT_STATUS_KEY] !== '0';
  return state === '' ? runs : state === 'running';
}

/** @returns The instance with its default state: one with an image runs. @throws Fault `invalid` */
function checked(scene: Scene, wanted: ApplyObject): ApplyObject {
  const { project, name, type, state, image, source } = wanted;
  if (!isInstanceTypeName(type)) throw invalid(`Invalid type ${quote(type)}: use container or virtual-machine`);
  if (!['', 'running', 'stopped', 'once'].includes(state)) throw invalid(`Invalid state ${quote(state)}: use running, stopped or once`);
  if ((image === '') !== (source === null) || (source !== null && source.type !== 'image'))
    throw invalid('An image needs both its name and a source of type "image"');
  if (scene.facts.isCompose) rollbackChoiceOf(wanted.config);
  const stray = [...Object.keys(wanted.waits_for), ...wanted.restarts_with].find((other) => !wanted.depends_on.includes(other));
  if (stray !== undefined) throw invalid(`It has a condition for ${quote(stray)}, which is not in depends_on`);
  const isDescribed = (other: string): boolean =>
    scene.facts.objects.some((one) => objectUrl(one) === objectUrl({ ...wanted, name: other }));
  const depends_on = scene.facts.isAlone ? wanted.depends_on.filter(isDescribed) : wanted.depends_on;
  for (const other of depends_on) {
    if (other === name) throw invalid('It depends on itself');
    scene.demand(wanted, 'GET', objectUrl({ ...wanted, name: other }));
    if (scene.read((view) => findInstance(view, project, other)) === undefined)
      throw invalid(`It depends on instance ${quote(other)}, which does not exist or cannot be created`);
  }
  return { ...wanted, depends_on, state: state || (image === '' ? '' : 'running') };
}

/** A stopped instance keeps its addresses, so one that is deleted later would block the start. @throws Fault `conflict` */
function refuseAddressesOfPruned(scene: Scene, { project, name }: ApplyName): void {
  if (scene.pruned.size === 0) return;
  const isPruned = (other: InstanceRecord): boolean => scene.pruned.get(other.config[APPLY_KEYS.set] ?? '')?.name === other.name;
  scene.read((view) => {
    const instance = findInstance(view, project, name);
    if (instance !== undefined) refuseTakenAddresses(view, instance, isPruned, () => 'start');
  });
}

/**
 * The name of the image is recorded last, so that an interrupted rebuild is repeated.
 * @param fresh The image that the instance already has.
 */
function rebuildSteps(scene: Scene, { stored, edited, wanted }: Versions, kept: readonly string[], fresh?: InstanceSource): ApplyStep[] {
  const body = {
    source: fresh ?? wanted.source,
    x_update: true,
    x_keep: kept,
    // The paths that the plan names, and those whose data stays in a volume that it detaches.
    x_discard: [...new Set([...unkeptPaths(stored), ...unkeptPaths(edited), ...only(!isApplication(stored.config), '/')])],
    x_wait_timeout: scene.facts.waitSeconds,
  };
  // Updates must go on following the tag, also if the image came by its digest.
  const origin = Object.fromEntries(Object.entries(stored.config).filter(([key]) => key.startsWith('image.x_')));
  return [
    { type: 'send', method: 'POST', url: objectUrl(wanted, 'rebuild'), body },
    { type: 'edit', url: objectUrl(wanted), config: fresh ? origin : { [APPLY_KEYS.image]: wanted.image }, fields: {} },
  ];
}

async function remove(scene: Scene, object: ApplyName, stored: InstanceRecord): Promise<Outcome> {
  if (isTrue(stored.expandedConfig['security.protection.delete'])) throw invalid('Instance is protected', coded('instance-protected'));
  const dependents = scene.read((view) => dependentsOf(view, stored));
  for (const { device, volume } of dependents) {
    // A copy of a volume has the mark of its source.
    const pruned = scene.pruned.get(volume.config[APPLY_KEYS.set] ?? '');
    if (pruned?.kind !== 'volume' || pruned.pool !== volume.pool || pruned.name !== volume.name)
      throw invalid(
        `Deleting it would delete its dependent volume ${quote(volume.name)}, which is not pruned. Unset "dependent" on disk ${quote(device)} to keep the volume, or delete the instance with "incus delete"`,
      );
    scene.note(object, `Its dependent volume ${quote(volume.name)} is deleted with it`);
  }
  await (await scene.rehearsal()).transaction(async (tx) => {
    const volume = findStorageVolume(tx, { ...rootVolumeOf(stored), nodeId: stored.nodeId });
    await deleteInstance(tx, stored.id);
    if (volume !== undefined) await deleteStorageVolume(tx, volume.id);
    for (const dependent of dependents) await deleteStorageVolume(tx, dependent.volume.id);
  });
  return { steps: [stopStep(object, stored), ...deleted(object).steps], deletes_data: true };
}
