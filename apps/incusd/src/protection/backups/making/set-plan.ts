import type { View } from '@incus/db/store/store.types.js';
import { findBackupJob } from '@incus/db/repositories/backups/backup-jobs.repository.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volume-rows.js';
import { isHostDataDisk, STACK_SET_PREFIX } from '@incus/api/server/stack.js';
import { isTrue } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { type Mount, mountsOf, stackOf } from '../../../projects/stacks/workloads.js';
import { hasDisk, instanceSubject, type Subject, volumeSubject } from '../core/subjects.js';
import type { BackupOrder } from '../core/work-order.js';
import { holdsStack, instancesOfSet, isInSet, mountsOfSet, volumesIn } from '../core/set-members.js';
import { demandBackupsOf, objectOf, requireGiven } from '../core/backup-rights.js';
import { includedPaths, uncoveredPaths } from '../core/host-data.js';
import type { Caller } from '../../../core/access/caller.js';
import { may } from '../../../core/access/authorizer.js';
import { stackNameOf } from '../../../projects/stacks/stack-services.js';
import { definitionLine } from '../core/stack-definition.js';
import { isWithin, sourceOf } from '../../../projects/stacks/host-mounts.js';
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
  /** The disks by which a volume or a host path belongs to the set of an instance. */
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

type Order = Pick<BackupOrder, 'caller' | 'repository' | 'images'>;
type Planned = Omit<Member, 'series'>;

function memberOf(view: View, { repository }: Order, subject: Subject, mounts: readonly Mount[] = []): Planned {
  const job = findBackupJob(view, { repositoryId: repository.id, kind: subject.kind, objectId: subject.id });
  return { subject, mounts, parent: job?.backup || undefined, previousAt: (job?.error === '' && job.succeededAt) || undefined };
}

/** @returns Also the host paths to include, with their disks. @throws Fault `forbidden` if the caller may not back up one of the volumes */
export function planSet(view: View, subject: Subject, order: Order): SetPlan<Planned> & { readonly paths: ReadonlyMap<string, Mount[]> } {
  if (subject.kind === 'volume') return { members: [memberOf(view, order, subject)], leftOut: [], paths: new Map() };
  const { caller, repository } = order;
  const mounts = mountsOfSet(view, subject.instance);
  const wanted = volumesIn(mounts).filter((one) => isInSet(subject.instance, one, caller === undefined));
  if (caller !== undefined)
    for (const { volume } of wanted) {
      demandBackupsOf(caller, { ...volume, type: 'custom' });
      requireGiven(view, volume.project, repository.name);
    }
  const taken = wanted.map(({ volume }) => volume).filter(({ project }) => isGiven(view, project, repository.name));
  const disksOf = ({ id }: StorageVolumeRecord): Mount[] => mounts.filter(({ volume }) => volume?.id === id);
  const readable = mounts.filter(({ instance }) => !hasDisk(subject) && mayBackUp(caller, instance));
  const paths = includedPaths(view, readable);
  const onHost = mounts.filter(({ disk }) => isHostDataDisk(disk));
  const everywhere = instancesOfSet(view, subject.instance).flatMap((one) => mountsOf(view, one));
  const others = volumesIn(everywhere).filter(({ volume }) => !taken.some(({ id }) => id === volume.id));
  return {
    members: [...taken.map((one) => memberOf(view, order, volumeSubject(view, one), disksOf(one))), memberOf(view, order, subject)],
    paths: new Map(paths.map((path) => [path, onHost.filter((mount) => isWithin(sourceOf(mount.disk), path))])),
    leftOut: [...others.map(({ volume }) => `${volume.pool}/${volume.name}`), ...uncoveredPaths(everywhere, paths)],
    stack: planStack(view, subject.instance, order),
  };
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
