/** What the rollback of an update covers. */
import { Fault } from '@incus/base/fault.js';
import { remedyOf } from '@incus/base/remedy.js';
import type { ApplyChange, ApplyMessage, ApplyObject, ApplyPlan, ApplyPost } from '@incus/api/server/apply.js';
import { requireSnapshotsAllowed } from '@incus/db/repositories/admission/project-rules.js';
import { findNode } from '@incus/db/repositories/cluster/nodes.repository.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { listNetworks } from '@incus/db/repositories/networks/networks.repository.js';
import { findStack, type Kept, type KeptData } from '@incus/db/repositories/stacks/stacks.repository.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { findStorageVolume } from '@incus/db/repositories/storage/storage-volume-rows.js';
import { customVolumeUsers, type VolumeUser } from '@incus/db/repositories/storage/volume-users.js';
import type { View } from '@incus/db/store/store.js';
import type { Caller } from '../../../core/access/caller.js';
import type { NetworkKind } from '../../../instances/ports/gate-obstacles.js';
import { networkFinder } from '../../../networks/core/network-devices.js';
import { markPrefix, nameOf, objectUrl } from '../../../projects/stacks/object-names.js';
import { mayRequest } from '../../../projects/stacks/request-rights.js';
import { objectsOfStacks, type StackObject } from '../../../projects/stacks/stack-objects.js';
import type { Mount } from '../../../projects/stacks/workloads.js';
import { sourceOf } from '../../../projects/stacks/host-mounts.js';
import { servicesOf } from '../../../projects/stacks/stack-services.js';
import { dataPlacesOf } from '../../../projects/stacks/data-places.js';
import { externalAmong } from './checkpoint-objects.js';
import { hostPathChoices, mountTitle, writableHostDisks, writableMounts } from './covered-mounts.js';
import { chooseRollback, RESTORES_ALL, type RollbackChoice } from './rollback-choice.js';
import { choiceNotes } from './rollback-notes.js';
import { wayBackErrors } from './way-back.js';
import { CHECKPOINT_KEY, isStoppedBy, savesAtStop } from './stopped-services.js';

export interface UpdateScope extends RollbackChoice {
  readonly volumes: readonly Kept[];
  /** The services that the plan changes. */
  readonly changed: readonly Kept[];
  readonly hostPaths: readonly string[];
  /** Why there is no checkpoint. */
  readonly obstacle: string | undefined;
  /** For the plan. */
  readonly notes: readonly ApplyMessage[];
  readonly errors: readonly ApplyMessage[];
}

const keptOf = (object: StackObject): Kept => ({ ...nameOf(object), id: object.id });

/** A service that only starts, or gets a new limit while it runs, is the same version as before. */
const startsNewVersion = ({ restarts, fresh_root, steps, differences }: ApplyChange): boolean =>
  restarts || fresh_root === true || (steps.some(({ type }) => type === 'start') && differences.some(({ field }) => field !== 'state'));

/** @returns Undefined if the plan updates or replaces no service of the stack. */
export function updateScope(
  view: View,
  caller: Caller,
  { set, no_rollback: keepsFailure = false }: Pick<ApplyPost, 'set' | 'no_rollback'>,
  plan: ApplyPlan,
  objects: readonly ApplyObject[],
): UpdateScope | undefined {
  const { changes, prepare = [] } = plan;
  const all = objectsOfStacks(view, markPrefix(caller.project, set), ['volume', 'instance']);
  const own = all.filter((one) => mayRequest(view, caller, 'GET', one));
  const isOf = (change: ApplyChange, one: StackObject): boolean => objectUrl(change) === objectUrl(one);
  const updates = changes.filter(
    (change) => change.kind === 'instance' && change.action === 'update' && own.some((one) => isOf(change, one)),
  );
  const ofServices = (action: string): ApplyChange | undefined => changes.find((one) => one.kind === 'instance' && one.action === action);
  const givesUpPort = (change: ApplyChange): boolean =>
    prepare.some((step) => step.type === 'edit' && step.url === objectUrl(change) && 'devices' in step.fields);
  // A service that was renamed in the file is a new version too.
  const first = updates.find(startsNewVersion) ?? updates.find(givesUpPort) ?? (ofServices('delete') && ofServices('create'));
  if (first === undefined) return undefined;
  const services = own.flatMap((one) => (one.kind === 'instance' ? (findInstanceById(view, one.id) ?? []) : []));
  const mounts = writableMounts(view, services);
  const isWritten = (one: StackObject): boolean =>
    mounts.some(({ volume }) => volume?.id === one.id) || objects.some((object) => willWrite(object, one));
  const included = dataPlacesOf(view, services).volumes.filter(
    (place) => !place.isExcluded && !place.mounts.some((one) => one.isDependent),
  );
  const mounted = externalAmong(
    included.map(({ volume }) => volume),
    caller.project,
  );
  // Without these rights, an external volume must not cost the stack its whole rollback point.
  const external = mounted.filter(
    (one) => mayRequest(view, caller, 'PUT', one) && mayRequest(view, caller, 'POST', one, objectUrl(one, 'snapshots')),
  );
  const candidates = [...own.filter(({ kind }) => kind === 'volume'), ...external];
  const volumes = candidates.filter((one) => isWritten(one) && !hasOtherUsers(view, one, services)).map(keptOf);
  const changed = own.filter((one) => updates.some((change) => isOf(change, one))).map(keptOf);
  const obstacle = obstacleTo(view, caller, [...volumes, ...changed]);
  const choices = hostPathChoices(view, services, objects);
  const hostPaths = [...choices.keys()].filter((source) => choices.get(source) === undefined);
  const notesOf = (service: InstanceRecord, stopping: readonly string[] = []): ApplyMessage[] => {
    const written = mounts.filter(({ instance }) => instance === service);
    const gaps = written.flatMap((mount) => gapOf(mount, volumes, choices) ?? []);
    const messages = gaps.length === 0 ? [] : [`A rollback does not cover ${gaps.join('; ')}`];
    const restartsAnyway = updates.some(({ name, restarts }) => restarts && name === service.name) || isStoppedBy(plan, service);
    if (gaps.length < written.length && !restartsAnyway && !stopping.includes(service.name) && savesAtStop(service, objects))
      messages.push(`It restarts before the update, to save its data for a rollback. ${CHECKPOINT_KEY}=freeze prevents that`);
    return messages.map((message) => ({ kind: 'instance', name: service.name, project: service.project, pool: '', location: '', message }));
  };
  const covered = { volumes, changed, hostPaths, obstacle };
  const described = servicesOf(view, caller.project, set, findStack(view, caller.project, set)?.written ?? {});
  const visible = described.filter(({ instance }) => services.some(({ id }) => id === instance.id));
  const errorsWith = (cause: string | undefined): ApplyMessage[] =>
    keepsFailure ? [] : wayBackErrors({ plan, objects, services: visible, mounts, hostPaths, obstacle: cause });
  if (obstacle !== undefined) {
    const message = `If the update fails, the data of the stack does not come back: ${obstacle}`;
    return { ...covered, ...RESTORES_ALL, notes: [{ ...nameOf(first), message }], errors: errorsWith(obstacle) };
  }
  if (keepsFailure) return { ...covered, ...RESTORES_ALL, notes: services.flatMap((one) => notesOf(one)), errors: [] };
  const dataOf = (name: string): KeptData => {
    const present = mounts.filter(({ instance }) => instance.name === name);
    const wanted = objects.filter((one) => one.kind === 'instance' && one.name === name);
    const isUsed = (one: Kept): boolean => present.some(({ volume }) => volume?.id === one.id) || wanted.some((by) => willWrite(by, one));
    const disks = [...present.map(({ disk }) => disk), ...wanted.flatMap(({ devices }) => writableHostDisks(devices))];
    return {
      volumes: volumes.filter(isUsed).map(({ id }) => id),
      sources: disks.map(sourceOf).filter((source) => hostPaths.includes(source)),
    };
  };
  const finder = networkFinder(view, listNetworks(view, '', undefined));
  const networkOf = (nic: ConfigMap): NetworkKind | undefined =>
    finder(caller.project, nic) ?? objects.find(({ kind, name }) => kind === 'network' && name === nic['network']);
  const choice = chooseRollback({ plan, objects, services: visible, dataOf, networkOf });
  const ofChoice = choiceNotes({ project: caller.project, name: set }, nameOf(first), { ...covered, ...choice });
  const notes = services.flatMap((one) => notesOf(one, [...choice.waiting, ...choice.restarting]));
  const unclosable = choice.gateObstacle && `clients could write during the update, because ${choice.gateObstacle}`;
  return { ...covered, ...choice, notes: [...notes, ...ofChoice], errors: errorsWith(unclosable) };
}

const willWrite = ({ kind, devices }: ApplyObject, { pool, name }: Pick<Kept, 'pool' | 'name'>): boolean =>
  kind === 'instance' &&
  Object.values(devices).some((disk) => disk['pool'] === pool && disk['source']?.split('/')[0] === name && !isTrue(disk['readonly']));

/** A restore would take the data of other instances back too. */
export function hasOtherUsers(view: View, { stored }: StackObject, services: readonly InstanceRecord[]): boolean {
  // A volume on shared storage has no member, and each finds it.
  const nodeId = findNode(view, stored.location)?.id ?? services[0]?.nodeId ?? 0;
  const volume = findStorageVolume(view, { ...stored, type: 'custom', nodeId });
  const isService = (user: VolumeUser): boolean =>
    user.kind === 'instances' && services.some((one) => one.project === user.project && one.name === user.name);
  return volume !== undefined && !customVolumeUsers(view, volume).every(isService);
}

/** @returns Undefined for a mount that a rollback covers. */
function gapOf(mount: Mount, volumes: readonly Kept[], choices: ReadonlyMap<string, string | undefined>): string | undefined {
  const { volume, disk } = mount;
  if (volume !== undefined)
    return volumes.some(({ id }) => id === volume.id) ? undefined : `${mountTitle(mount)}, which is excluded, or which others use or own`;
  const reason = choices.has(sourceOf(disk)) ? choices.get(sourceOf(disk)) : 'it is in no pool';
  return reason && `${mountTitle(mount)}, because ${reason}`;
}

function obstacleTo(view: View, caller: Caller, objects: readonly Kept[]): string | undefined {
  if (!objects.every((one) => mayRequest(view, caller, 'POST', one, objectUrl(one, 'snapshots')))) return 'you may not take snapshots';
  // A rollback takes a second snapshot of each volume, and one by hand also of each service.
  const count = objects.length + objects.filter(({ kind }) => kind === 'volume').length;
  try {
    requireSnapshotsAllowed(view, caller.project, count);
    return undefined;
  } catch (error) {
    if (!(error instanceof Fault)) throw error;
    return remedyOf(error).x_code === 'quota-exceeded'
      ? `project ${caller.project} has reached limits.snapshots, and a rollback needs ${2 * objects.length} more. Delete snapshots, or ask an administrator to raise it`
      : `project ${caller.project} blocks snapshots. An administrator can set restricted.snapshots=allow`;
  }
}
