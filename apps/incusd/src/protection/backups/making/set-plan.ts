import type { View } from '@incus/db/store/store.types.js';
import { findBackupJob } from '@incus/db/repositories/backups/backup-jobs.repository.js';
import { attachmentsOf } from '@incus/db/repositories/storage/volume-attachments.js';
import { sharedDriverOf } from '@incus/db/repositories/storage/remote-volumes.js';
import { STACK_SET_PREFIX } from '@incus/api/server/stack.js';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { type Mount, stackOf } from '../../../projects/stacks/workloads.js';
import { hasDisk, instanceSubject, type Subject, volumeSubject } from '../core/subjects.js';
import type { BackupOrder } from '../core/work-order.js';
import { holdsStack, instancesOfSet, isUnscheduled, placesOfSet } from '../core/set-members.js';
import { objectOf } from '../core/backup-rights.js';
import { exclusionsBelow, includedPaths, type PathPlace, type VolumePlace } from '../../../projects/stacks/data-places.js';
import type { Lack } from './lacks.js';
import type { Caller } from '../../../core/access/caller.js';
import { may } from '../../../core/access/authorizer.js';
import { stackNameOf } from '../../../projects/stacks/stack-services.js';
import { definitionLine } from '../core/stack-definition.js';
import { isWithin } from '../../../projects/stacks/host-mounts.js';
import { imagesOfServices, type StackImage } from '../core/stored-images.js';
import { isGiven } from '@incus/db/repositories/backups/backup-repositories.repository.js';

/** An instance, a volume or a path of the host that is backed up. */
export interface Member {
  /** Of a host path: the instance of the set. */
  readonly subject: Subject;
  readonly series: string;
  /** The ID of its last backup. */
  readonly parent: string | undefined;
  /** When that began, unless an attempt has failed since. */
  readonly previousAt: string | undefined;
  /** The disks by which a volume or a host path belongs to the set of an instance. That of a job has none. */
  readonly mounts: readonly Mount[];
  readonly host?: HostSource;
}

export interface HostSource {
  readonly path: string;
  readonly isFile: boolean;
  readonly writers: readonly InstanceRecord[];
  /** Of the volume that it is stored as. */
  readonly name: string;
}

export interface SetPlan<M = Member> {
  /** The subject of the job comes last: its backup says which others belong to it. */
  readonly members: readonly M[];
  /** Volumes as `POOL/NAME`, and host paths. */
  readonly leftOut: readonly string[];
  readonly stack?: StackPlan<M> | undefined;
}

export interface StackPlan<M> {
  readonly name: string;
  /** See `definitionLine`. */
  readonly definition: string;
  /** See `BackupStack.by_stack`. */
  readonly isByStack: boolean;
  /** The names of all its instances, in the order in which they start. */
  readonly services: readonly string[];
  /** The other services whose root disks are backed up. */
  readonly companions: readonly M[];
  readonly images: readonly StackImage[];
}

type Order = Pick<BackupOrder, 'caller' | 'repository' | 'images' | 'asScheduled'>;
type Planned = Omit<Member, 'series'>;

function memberOf(view: View, { repository }: Order, subject: Subject, mounts: readonly Mount[] = []): Planned {
  const job = findBackupJob(view, { repositoryId: repository.id, kind: subject.kind, objectId: subject.id });
  return { subject, mounts, parent: job?.backup || undefined, previousAt: (job?.error === '' && job.succeededAt) || undefined };
}

/** A host path to include, with the disks that mount it or something in it. */
export interface PlannedPath {
  readonly path: string;
  readonly mounts: readonly Mount[];
  /** The excluded paths in it. */
  readonly exclusions: readonly string[];
}

interface PlannedSet extends SetPlan<Planned> {
  readonly paths: readonly PlannedPath[];
  readonly lacks: readonly Lack[];
}

/** Each place of the subject's data is a member, a path, a lack, excluded, or in the backup that a different member makes. */
export function planSet(view: View, subject: Subject, order: Order): PlannedSet {
  if (subject.kind === 'volume') return { members: [memberOf(view, order, subject)], leftOut: [], paths: [], lacks: [] };
  const { instance } = subject;
  const { volumes, paths } = placesOfSet(view, instance);
  const hereOf = (mounts: readonly Mount[]): Mount[] => mounts.filter((mount) => mount.instance.nodeId === instance.nodeId);
  const isElsewhere = (mounts: readonly Mount[]): boolean => mounts.length > 0 && hereOf(mounts).length === 0;
  const asScheduled = order.caller === undefined || order.asScheduled === true;
  const services = instancesOfSet(view, instance);
  const others = services.filter(({ nodeId }) => nodeId !== instance.nodeId);
  const isShared = ({ volume }: VolumePlace): boolean =>
    attachmentsOf(view, volume).some((user) => !services.some(({ id }) => id === user.instance.id));
  const members: Planned[] = [];
  const lacks: Lack[] = [];
  const leftOut: string[] = [];
  for (const place of volumes) {
    const isOfOthers = isElsewhere(place.mounts) || others.some(({ nodeId }) => nodeId === place.volume.nodeId);
    const hasOwnJob =
      Boolean(place.volume.config['backups.schedule']) && (!isReachable(view, place, instance) || (asScheduled && isShared(place)));
    const isWanted = !isOfOthers && !hasOwnJob && !(asScheduled ? isUnscheduled(place) : place.isExcluded);
    const reason = isWanted ? obstacleToVolume(view, place, instance, order) : undefined;
    if (reason !== undefined) lacks.push({ name: place.name, reason });
    if (isWanted && reason === undefined) members.push(memberOf(view, order, volumeSubject(view, place.volume), hereOf(place.mounts)));
    else leftOut.push(place.name);
  }
  const own = paths.filter(({ mounts }) => !isElsewhere(mounts));
  const mayRead = ({ mounts }: PathPlace): boolean =>
    !hasDisk(subject) &&
    (mounts.length === 0 ? services : mounts.map((mount) => mount.instance)).every((one) => mayBackUp(order.caller, one));
  const included = includedPaths(own.filter(mayRead));
  for (const place of paths.filter(({ isExcluded }) => !isExcluded)) {
    if (own.includes(place) && included.some((path) => isWithin(place.name, path))) continue;
    leftOut.push(place.name);
    if (own.includes(place)) lacks.push({ name: place.name, reason: place.obstacle ?? 'Back up a container that mounts it' });
  }
  // A request goes on to the other members.
  for (const { name, location } of asScheduled ? others.filter((one) => !hasSchedule(one)) : [])
    lacks.push({ name: `the service ${name}`, reason: `It is on member ${quote(location)}, and has no backups.schedule` });
  const mountsIn = (path: string): Mount[] => hereOf(own.filter(({ name }) => isWithin(name, path)).flatMap(({ mounts }) => mounts));
  return {
    members: [...members, memberOf(view, order, subject)],
    paths: included.map((path) => ({ path, mounts: mountsIn(path), exclusions: exclusionsBelow(own, path) })),
    leftOut,
    lacks,
    stack: planStack(view, instance, order),
  };
}

const hasSchedule = ({ expandedConfig }: InstanceRecord): boolean => Boolean(expandedConfig['backups.schedule']);

const isReachable = (view: View, { volume }: VolumePlace, { nodeId }: InstanceRecord): boolean =>
  (volume.nodeId ?? nodeId) === nodeId || sharedDriverOf(view, volume.pool) !== undefined;

function obstacleToVolume(view: View, place: VolumePlace, instance: InstanceRecord, { caller, repository }: Order): string | undefined {
  const { volume } = place;
  const exclude = 'or exclude it with backups.schedule=@never';
  if (caller !== undefined && !may(caller, 'can_manage_backups', objectOf({ ...volume, type: 'custom' })))
    return 'You may not back it up. Ask for the role operator on it';
  if (!isGiven(view, volume.project, repository.name)) return `Its project may not use the repository. Allow that, ${exclude}`;
  if (isReachable(view, place, instance)) return undefined;
  return `It is on member ${quote(volume.location)}. Move it to ${quote(instance.location)}, or give it a backups.schedule of its own`;
}

const mayBackUp = (caller: Caller | undefined, instance: InstanceRecord): boolean =>
  caller === undefined || may(caller, 'can_manage_backups', objectOf(instanceSubject(instance)));

function planStack(view: View, instance: InstanceRecord, order: Order): StackPlan<Planned> | undefined {
  const set = holdsStack(instance) ? stackNameOf(view, instance) : undefined;
  if (set === undefined) return undefined;
  const services = stackOf(view, instance);
  // The definition has the secrets of all services.
  if (!services.every((one) => mayBackUp(order.caller, one))) return undefined;
  const companions = services.filter(({ id, nodeId }) => id !== instance.id && nodeId === instance.nodeId);
  const hasImages = order.images === true || services.some(({ expandedConfig }) => isTrue(expandedConfig['backups.images']));
  const images = hasImages ? imagesOfServices(view, instance.project, services) : [];
  const hasOwnKeys = services.some(({ config }) => 'backups.repository' in config);
  return {
    name: set.slice(STACK_SET_PREFIX.length),
    definition: definitionLine(view, instance, set, images),
    isByStack: 'backups.repository' in instance.stackConfig && (order.caller === undefined || !hasOwnKeys),
    images,
    services: services.map(({ name }) => name),
    companions: companions.map((one) => memberOf(view, order, instanceSubject(one))),
  };
}
