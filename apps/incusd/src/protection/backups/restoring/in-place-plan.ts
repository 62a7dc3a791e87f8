/** Works out what a restore in place replaces. It changes nothing. */
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { RepositoryBackupRestorePost } from '@incus/api/storage/backup-repository.js';
import { BackupRuns } from '@incus/api/storage/backup-runs.js';
import { Store } from '@incus/db/store/store.js';
import { invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volume-rows.js';
import { isOfRunning } from '@incus/db/repositories/storage/volume-attachments.js';
import { because } from '@incus/base/refusal.js';
import { shellCommand } from '@incus/base/shell-command.js';
import type { Replacement } from '../../../instances/in-place/instance-replacement.js';
import { type Mount, mountsOf, stackOf } from '../../../projects/stacks/workloads.js';
import type { NewContent } from '../../../storage/volume-exports/volume-replacements.js';
import type { FoundBackup } from '../core/backup-catalog.js';
import type { Caller } from '../../../core/access/caller.js';
import { instanceSubject, type Subject } from '../core/subjects.js';
import { demand } from '../../../core/access/authorizer.js';
import { objectOf } from '../core/backup-rights.js';
import { mountsPart } from '../core/host-data.js';
import { hostMountsOn, isRedirected, isWithin, sourceOf } from '../../../projects/stacks/host-mounts.js';
import { dataPlacesOf, exclusionsBelow, includedPaths } from '../../../projects/stacks/data-places.js';
import { stackNameOf } from '../../../projects/stacks/stack-services.js';
import { planVolumes, type VolumeStep, withVolumes } from './set-volumes.js';
import { hostTargetOf, type PathSwap, planSwap } from './host-restores.js';
import { describedInstance, describedVolume, fillFrom, partOf, type RestoreWork, servicesOfBackup } from './backup-reading.js';
import type { Rewind } from '../../../instances/core/policy-rewinds.js';

export interface InPlacePlan {
  /** The subject comes first, and has the volumes. Empty for a volume by itself. */
  readonly instances: readonly (Replacement & { readonly instance: InstanceRecord })[];
  /** The subject, if the service that has made the backup is gone. The volumes are then replaced first, and `instances` have none. */
  readonly standIn?: InstanceRecord | undefined;
  readonly volumes: readonly NewContent[];
  readonly steps: readonly VolumeStep[];
  readonly paths: readonly { readonly swap: PathSwap; readonly source: FoundBackup }[];
  /** The instances that must not run, in the order in which they start. */
  readonly users: readonly InstanceRecord[];
}

export interface InPlaceOrder {
  readonly caller: Caller;
  readonly found: FoundBackup;
  readonly post: RepositoryBackupRestorePost;
  readonly work: RestoreWork;
}

const rewindOf = (post: RepositoryBackupRestorePost): Rewind => (post.rewind_policy ? 'everything' : 'backup');

/** @throws Fault */
export async function planInPlace(store: Store, subject: Subject, order: InPlaceOrder): Promise<InPlacePlan> {
  const { caller, found, post, work } = order;
  if (subject.kind === 'volume')
    return { instances: [], volumes: [await contentOf(found, subject.volume, work)], steps: [], paths: [], users: [] };
  const { instance } = subject;
  const { backup, contents } = found;
  const overrides = { config: post.config ?? {}, devices: post.devices ?? {} };
  const described = await describedInstance(found, work.signal);
  const services = store.readNow((view) => stackOf(view, instance)).filter(({ nodeId }) => nodeId === instance.nodeId);
  const mounts = store.readNow((view) => services.flatMap((one) => mountsOf(view, one)));
  const target = { ...instance, pool: backup.pool, devices: overrides.devices, mode: instance.id, services: services.map(({ id }) => id) };
  const steps = store.readNow((view) => planVolumes(view, { backup, backups: contents.backups, described }, target));
  const volumes: NewContent[] = [];
  for (const step of steps.filter((one) => one.action === 'replace')) {
    demand(caller, 'can_edit', objectOf({ ...step.volume, type: 'custom' }));
    volumes.push(await contentOf(partOf(found, step.part), step.volume, work));
  }
  const fill = fillFrom(found, backup.type === 'virtual-machine', work);
  const standIn = backup.owner ? undefined : instance;
  const instances = [
    ...(standIn ? [] : [{ instance, backup: withVolumes(described, steps), overrides, rewind: rewindOf(post), fill, volumes }]),
    ...(post.stack ? await planServices(services, steps, order) : []),
  ];
  const isReplaced = ({ volume, disk }: Mount): boolean =>
    volumes.some((one) => one.volume.id === volume?.id) || (backup.volumes ?? []).some((part) => part.path && mountsPart(disk, part));
  const changed = new Set([subject, ...instances, ...mounts.filter(isReplaced)].map((one) => one.instance.id));
  const users = services.filter(({ id }) => changed.has(id));
  for (const user of users) demand(caller, 'can_edit', objectOf(instanceSubject(user)));
  return { instances, standIn, volumes, steps, users, paths: await planPaths(store, instance, services, order) };
}

/** The root disks and the configuration of the other services. */
async function planServices(
  services: readonly InstanceRecord[],
  steps: readonly VolumeStep[],
  { found, post, work }: InPlaceOrder,
): Promise<InPlacePlan['instances']> {
  const planned = [];
  const whole = { ...found, backup: new BackupRuns(found.reachable).whole(found.backup) };
  const ofSet = servicesOfBackup(whole, work.warn).filter(({ backup }) => backup.set === found.backup.set);
  for (const source of ofSet.filter(({ backup }) => backup.id !== found.backup.id || !backup.owner)) {
    const { owner, name, type } = source.backup;
    const instance = services.find((one) => (owner ? one.name === owner.name && one.project === owner.project : one.name === name));
    if (instance === undefined) {
      work.warn(`The stack no longer has ${quote(name)}, so only its data is restored. To create it again, apply the earlier files`);
      continue;
    }
    const own = steps.map((step) => ({ ...step, isDependent: step.action === 'replace' }));
    const backup = withVolumes(await describedInstance(source, work.signal), own);
    const fill = fillFrom(source, type === 'virtual-machine', work);
    planned.push({ instance, backup, fill, overrides: { config: {}, devices: {} }, rewind: rewindOf(post), volumes: [] });
  }
  return planned;
}

/** Data is replaced only where the instances still keep theirs, or where the user says so. */
async function planPaths(
  store: Store,
  subject: InstanceRecord,
  services: readonly InstanceRecord[],
  { caller, found, post }: InPlaceOrder,
): Promise<InPlacePlan['paths']> {
  const { paths } = store.readNow((view) => dataPlacesOf(view, services, stackNameOf(view, subject)));
  const included = includedPaths(paths).filter((path) => exclusionsBelow(paths, path).length === 0);
  const planned = [];
  for (const part of found.backup.volumes ?? []) {
    const options = post.devices?.[part.device] ?? {};
    if (!part.path || options['type'] === 'none') continue;
    const path = options['source']
      ? store.readNow((view) => hostTargetOf(view, caller, part, options))
      : included.find((one) => one === part.path);
    if (path === undefined)
      throw invalid(
        `The backup holds ${part.path}, which no disk with source.backup=true mounts now. An administrator can name a path`,
        because('choice-required', `devices.${part.device}.source`, {
          label: 'Choose a path',
          flag: shellCommand('--device', `${part.device},source=PATH`),
        }),
      );
    const everyone = store.readNow((view) => hostMountsOn(view, subject.nodeId));
    if (await isRedirected(path, everyone))
      throw invalid(`${path} leads through a symbolic link that an instance can change. Remove that link`);
    const others = everyone.filter((one) => isWithin(sourceOf(one.disk), path) && !services.some(({ id }) => id === one.instance.id));
    if (others.some(isOfRunning)) throw invalid(`A different instance uses ${path}. Stop it for a restore in place`);
    planned.push({ swap: await planSwap(path, part), source: partOf(found, part) });
  }
  return planned;
}

async function contentOf(found: FoundBackup, volume: StorageVolumeRecord, work: RestoreWork): Promise<NewContent> {
  const { contentType } = (await describedVolume(found, work.signal)).config.volume;
  if (contentType !== volume.contentType) throw invalid(`The backup of volume ${quote(volume.name)} has a different content type`);
  return { volume, fill: fillFrom(found, contentType !== 'filesystem', work) };
}

/** For a dry run. */
export const linesOfPlan = ({ instances, volumes, steps, paths }: InPlacePlan): string[] => [
  ...instances.map(({ instance }) => `Replace the root disk and the configuration of instance ${instance.name}`),
  ...volumes.map(({ volume }) => `Replace the data of volume ${volume.pool}/${volume.name}`),
  ...paths.map(({ swap }) => `Replace the data in ${swap.path}`),
  ...steps.flatMap(({ action, place }) => (action === 'create' ? [`Create volume ${place.pool}/${place.name}`] : [])),
  ...steps.flatMap((step) => (step.action === 'attach' && step.warning !== '' ? [step.warning] : [])),
];
