/** What the rollback of an update covers. */
import { Fault } from '@incus/base/fault.js';
import type { ApplyChange, ApplyMessage, ApplyPlan } from '@incus/api/server/apply.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { requireSnapshotsAllowed } from '@incus/db/repositories/admission/project-rules.js';
import { findNode } from '@incus/db/repositories/cluster/nodes.repository.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Kept } from '@incus/db/repositories/projects/applied-sets.repository.js';
import { findStorageVolume } from '@incus/db/repositories/storage/storage-volume-rows.js';
import { customVolumeUsers, type VolumeUser } from '@incus/db/repositories/storage/volume-users.js';
import type { View } from '@incus/db/store/store.js';
import type { Caller } from '../../../core/access/caller.js';
import { devicesOfType } from '../../../instances/core/device-selectors.js';
import { markPrefix, nameOf, objectUrl } from '../../../projects/sets/object-names.js';
import { mayRequest } from '../../../projects/sets/request-rights.js';
import { objectsOfSets, type SetObject } from '../../../projects/sets/set-objects.js';

export interface UpdateScope {
  readonly volumes: readonly Kept[];
  /** The services that the plan changes. */
  readonly changed: readonly Kept[];
  /** Why there is no checkpoint. */
  readonly obstacle: string | undefined;
  /** For the plan. */
  readonly notes: readonly ApplyMessage[];
}

const keptOf = (object: SetObject): Kept => ({ ...nameOf(object), id: object.id });

/** A service that only starts, or gets a new limit while it runs, is the same version as before. */
const startsNewVersion = ({ restarts, steps, differences }: ApplyChange): boolean =>
  restarts || (steps.some(({ type }) => type === 'start') && differences.some(({ field }) => field !== 'state'));

/** @returns Undefined if the plan updates or replaces no service of the stack. */
export function updateScope(view: View, caller: Caller, set: string, { changes, prepare = [] }: ApplyPlan): UpdateScope | undefined {
  const all = objectsOfSets(view, markPrefix(caller.project, set), ['volume', 'instance']);
  const own = all.filter((one) => mayRequest(view, caller, 'GET', one));
  const isOf = (change: ApplyChange, one: SetObject): boolean => objectUrl(change) === objectUrl(one);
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
  const isWritten = (one: SetObject): boolean => services.flatMap(writableDisks).some((disk) => isOn(disk, one));
  const volumes = own.filter((one) => one.kind === 'volume' && isWritten(one) && !hasOtherUsers(view, one, services)).map(keptOf);
  const changed = own.filter((one) => updates.some((change) => isOf(change, one))).map(keptOf);
  const obstacle = obstacleTo(view, caller, [...volumes, ...changed]);
  const notes =
    obstacle === undefined
      ? services.flatMap((service) => uncovered(service, volumes))
      : [{ ...nameOf(first), message: `If the update fails, the data of the stack does not come back: ${obstacle}` }];
  return { volumes, changed, obstacle, notes };
}

/** A restore would take the data of other instances back too. */
export function hasOtherUsers(view: View, { stored }: SetObject, services: readonly InstanceRecord[]): boolean {
  // A volume on shared storage has no member, and each finds it.
  const nodeId = findNode(view, stored.location)?.id ?? services[0]?.nodeId ?? 0;
  const volume = findStorageVolume(view, { ...stored, type: 'custom', nodeId });
  const isService = (user: VolumeUser): boolean =>
    user.kind === 'instances' && services.some((one) => one.project === user.project && one.name === user.name);
  return volume !== undefined && !customVolumeUsers(view, volume).every(isService);
}

const writableDisks = ({ expandedDevices }: InstanceRecord) =>
  devicesOfType(expandedDevices, 'disk').flatMap(([, { pool = '', source = '', readonly }]) =>
    (pool !== '' && source !== '') || source.startsWith('/') ? (isTrue(readonly) ? [] : [{ pool, source }]) : [],
  );

const isOn = (disk: { readonly pool: string; readonly source: string }, volume: Pick<Kept, 'pool' | 'name'>): boolean =>
  disk.pool === volume.pool && disk.source.split('/')[0] === volume.name;

function uncovered(service: InstanceRecord, volumes: readonly Kept[]): ApplyMessage[] {
  const disks = writableDisks(service).filter((disk) => !volumes.some((volume) => isOn(disk, volume)));
  const names = disks.map(({ pool, source }) =>
    pool === '' ? `host path ${source}` : `volume ${pool}/${source}, which others use or own`,
  );
  const message = `A rollback does not cover ${names.join('; ')}`;
  return names.length === 0 ? [] : [{ kind: 'instance', name: service.name, project: service.project, pool: '', location: '', message }];
}

function obstacleTo(view: View, caller: Caller, objects: readonly Kept[]): string | undefined {
  if (!objects.every((one) => mayRequest(view, caller, 'POST', one, objectUrl(one, 'snapshots')))) return 'you may not take snapshots';
  try {
    // A rollback takes a second snapshot of each volume.
    requireSnapshotsAllowed(view, caller.project, objects.length + objects.filter(({ kind }) => kind === 'volume').length);
    return undefined;
  } catch (error) {
    if (error instanceof Fault) return `project ${caller.project} blocks snapshots, or has reached limits.snapshots`;
    throw error;
  }
}
