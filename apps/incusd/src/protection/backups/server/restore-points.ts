/** Runs the planner of the recovery on the present database. It only reads. */
import type { BackupRepositoryRecord } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import { findSeries, seriesHoldersOf } from '@incus/db/repositories/backups/backup-series.repository.js';
import { idsByName } from '@incus/db/repositories/instances/instance-ids.js';
import { listInstancesByIds } from '@incus/db/repositories/instances/instances.repository.js';
import { listBuckets } from '@incus/db/repositories/storage/storage-buckets.repository.js';
import type { View } from '@incus/db/store/store.js';
import { missingVolumes, type RepositoryContents } from '../core/repository-contents.js';
import { holdersOf } from '../core/series.js';
import { isScratch } from '../core/subjects.js';
import { type JobPlan, plansOfRepositories, readSubjectPlans, statusOf } from '../jobs/job-plans.js';
import { type DataPlaces, dataPlacesOf } from '../../../projects/stacks/data-places.js';
import { isWithin } from '../../../projects/stacks/host-mounts.js';
import { customVolumes, lostObjects } from './lost-content.js';
import { type FoundBackup, recoverySteps } from './recovery-steps.js';
import { type Family, familiesOf } from './backup-families.js';
import { KEPT_SLICE, LIGHT_SLICE, type SlicedRead } from '../../../core/sliced-read.js';

export interface RestorePoint {
  readonly repository: string;
  /** The instant of the backup that a restore would take. Undefined: see `problem`. */
  readonly restorableTo: string | undefined;
  /** The ID of that backup. */
  readonly backup: string | undefined;
  /** Why it cannot be restored from this repository. Empty if it can. */
  readonly problem: string;
  /** Of an instance: the volumes and host paths that this backup does not hold, unless they are excluded or have a schedule. */
  readonly leftOut: readonly string[];
  /** One disk has the repository and some of the data. */
  readonly isOnSameDisk: boolean;
  readonly isScheduled: boolean;
  readonly isOverdue: boolean;
  /** The last recovery drill of an instance. `error` is empty if it passed; `passedAt` is that of the last one that did. */
  readonly drill: { readonly at: string; readonly error: string; readonly passedAt: string | undefined } | undefined;
}

export interface ObjectOutlook {
  /** For each repository that it has a backup in, or should have. */
  readonly points: readonly RestorePoint[];
  /** Names the files that its last backup lacks. Empty: none. */
  readonly omission: string;
}

export interface Outlook {
  /** By ID. The scratch instances of drills and their volumes are not among them. */
  readonly instances: ReadonlyMap<number, ObjectOutlook>;
  readonly volumes: ReadonlyMap<number, ObjectOutlook>;
  readonly buckets: ReadonlyMap<number, ObjectOutlook>;
  /** `serverBackupAt`: of the latest backup of the control plane, which the recovery of all servers begins with. */
  readonly repositories: readonly { readonly name: string; readonly problem: string; readonly serverBackupAt: string | undefined }[];
  /** Instances have scheduled backups, or the control plane had one, and no repository has one of the control plane. */
  readonly lacksServerBackup: boolean;
}

export interface Listing {
  readonly repository: BackupRepositoryRecord;
  /** Undefined: see `problem`. */
  readonly contents: RepositoryContents | undefined;
  readonly problem: string;
  /** The pools and host paths of one member that are on the disk of the repository. */
  readonly sameDisk?: { readonly member: string; readonly names: ReadonlySet<string> };
}

type Known = ReturnType<typeof lostObjects>[number];

/** @returns Also the places of the instances' data, by ID. */
async function readObjects(read: SlicedRead): Promise<{ readonly objects: Known[]; readonly attached: ReadonlyMap<number, DataPlaces> }> {
  const known = (view: View, records: Parameters<typeof lostObjects>[1]): Known[] =>
    lostObjects(view, records, (location) => location).filter((object) => !isScratch(object));
  const attached = new Map<number, DataPlaces>();
  const ofInstances = (view: View, ids: readonly number[]): Known[] => {
    const instances = listInstancesByIds(view, ids);
    for (const instance of instances) attached.set(instance.id, dataPlacesOf(view, [instance]));
    return known(view, { instances });
  };
  const others = read.now((view) => known(view, { volumes: customVolumes(view), buckets: listBuckets(view, {}) }));
  return { objects: [...others, ...(await read.collect(read.now(idsByName), ofInstances, LIGHT_SLICE))], attached };
}

export async function outlookOf(read: SlicedRead, listings: readonly Listing[], nowMs: number): Promise<Outlook> {
  const { objects, attached } = await readObjects(read);
  const plans = new Map<string, JobPlan[]>();
  const allPlans = (await readSubjectPlans(read)).concat(read.now(plansOfRepositories));
  const keyOf = (plan: JobPlan): string => `${plan.kind}/${plan.subject?.id}`;
  await read.map(allPlans, (_view, plan) => plans.set(keyOf(plan), [...(plans.get(keyOf(plan)) ?? []), plan]), KEPT_SLICE);
  const volumeHolders = read.now((view) => seriesHoldersOf(view, 'volume'));
  const planFor = async (listing: Listing) => {
    const chosen = await chosenBackups(read, objects, listing, nowMs);
    return [listing.repository.name, { ...listing, chosen, holders: holdersOf(volumeHolders, listing.contents?.backups ?? []) }] as const;
  };
  const planned = new Map(await Promise.all(listings.map(planFor)));
  const outlookFor = (view: View, object: Known): ObjectOutlook => {
    const key = { kind: object.kind === 'custom' ? 'volume' : object.kind, id: object.rowId } as const;
    const own = plans.get(`${key.kind}/${key.id}`) ?? [];
    const drills = key.kind === 'instance' ? (plans.get(`drill/${key.id}`) ?? []) : [];
    const points = [...new Set([...planned.keys(), ...own.map(({ repositoryName }) => repositoryName)])].flatMap(
      (repository): RestorePoint[] => {
        const [listed, plan] = [planned.get(repository), own.find(({ repositoryName }) => repositoryName === repository)];
        const backup = listed?.chosen.get(object);
        if (backup === undefined && plan === undefined) return [];
        const problem = listed?.problem || problemOf(backup, plan);
        const held = new Set(backup?.volumes?.map(({ series }) => listed?.holders.get(series)?.id));
        const places = (key.kind === 'instance' && attached.get(key.id)) || NO_PLACES;
        const homes = [object.pool, ...places.volumes.map(({ volume }) => volume.pool), ...places.paths.map(({ name }) => name)];
        return [
          {
            ...{ repository, problem, ...(problem === '' ? { restorableTo: backup?.created_at, backup: backup?.id } : NO_POINT) },
            leftOut: backup === undefined ? [] : leftOutOf(backup, places, held),
            isOnSameDisk: listed?.sameDisk?.member === object.member && homes.some((home) => listed.sameDisk?.names.has(home)),
            isScheduled: Boolean(plan?.schedule),
            isOverdue: plan !== undefined && statusOf(plan, nowMs) === 'overdue',
            drill: drillOf(drills.find(({ repositoryName }) => repositoryName === repository)),
          },
        ];
      },
    );
    return { points, omission: points.length === 0 ? '' : (findSeries(view, key)?.omission ?? '') };
  };
  const ofKind = async (kind: Known['kind']): Promise<Map<number, ObjectOutlook>> => {
    const own = objects.filter((one) => one.kind === kind);
    const outlooks = new Map<number, ObjectOutlook>();
    await read.map(own, (view, one) => outlooks.set(one.rowId, outlookFor(view, one)), LIGHT_SLICE);
    return outlooks;
  };
  return {
    instances: await ofKind('instance'),
    volumes: await ofKind('custom'),
    buckets: await ofKind('bucket'),
    lacksServerBackup:
      listings.every(({ contents }) => contents?.usable.every(({ type }) => type !== 'server')) &&
      allPlans.some(({ kind, schedule, state }) => state?.succeededAt && (kind === 'server' || (kind === 'instance' && schedule !== ''))),
    repositories: listings.map(({ repository: { name }, contents, problem }) => ({
      ...{ name, problem },
      serverBackupAt: contents?.usable.findLast(({ type }) => type === 'server')?.created_at,
    })),
  };
}

const NO_PLACES: DataPlaces = { volumes: [], paths: [] };

/** @param held The IDs of the volumes in the backup. */
function leftOutOf(backup: FoundBackup, { volumes, paths }: DataPlaces, held: ReadonlySet<number | undefined>): string[] {
  const heldPaths = backup.volumes?.flatMap(({ path }) => path ?? []) ?? [];
  const isHeld = (name: string): boolean => heldPaths.some((path) => isWithin(name, path));
  const isExcluded = (name: string): boolean => paths.some((place) => place.isExcluded && place.name === name);
  const lacking = [
    ...volumes
      .filter(({ isExcluded, volume }) => !isExcluded && !volume.config['backups.schedule'] && !held.has(volume.id))
      .map(({ name }) => name),
    ...paths.filter(({ name }) => !isHeld(name)).map(({ name }) => name),
    // Such as a file system below a path.
    ...(backup.left_out ?? []).filter(isHeld),
  ];
  return [...new Set(lacking)].filter((name) => !isExcluded(name));
}

const NO_POINT = { restorableTo: undefined, backup: undefined };
/** No backup is newer than the present database, whatever a clock has said. */
const END_OF_TIME = '9999-01-01T00:00:00Z';

async function chosenBackups(
  read: SlicedRead,
  objects: readonly Known[],
  { repository, contents }: Listing,
  nowMs: number,
): Promise<Map<Known | undefined, FoundBackup | undefined>> {
  const usable = (contents?.usable ?? []).filter(({ type }) => type !== 'server');
  if (usable.length === 0) return new Map();
  const backups = await read.map(usable, (_view, one) => ({ ...one, repository: repository.name }), KEPT_SLICE);
  const families = await familiesOf(read, objects, backups);
  return new Map(await read.collect(families, (_view, slice) => slice.flatMap((family) => choicesIn(family, nowMs))));
}

function choicesIn({ objects, backups }: Family<Known>, nowMs: number): [Known | undefined, FoundBackup | undefined][] {
  const byId = new Map(backups.map((backup) => [backup.id, backup]));
  const { steps } = recoverySteps({
    recovery: { kind: 'recovery', backedUpAt: END_OF_TIME, beganAt: new Date(nowMs).toISOString(), notices: [] },
    objects: objects.map((object, index) => ({ ...object, id: index + 1, state: 'pending' })),
    ...{ backups, targetOf: (member) => member, existing: () => undefined },
  });
  return steps.map(({ id, backup }) => [objects[id - 1], byId.get(backup?.id ?? '')]);
}

function problemOf(backup: FoundBackup | undefined, plan: JobPlan | undefined): string {
  if (backup !== undefined)
    return missingVolumes(backup) && `Its set is incomplete: the backup of ${missingVolumes(backup)} is gone or damaged`;
  if (plan?.state?.succeededAt) return 'Its backups are gone from the repository, or damaged';
  const error = plan?.problem || plan?.state?.error;
  return error ? `It has no backup: ${error}` : 'It has no backup yet';
}

function drillOf(plan: JobPlan | undefined): RestorePoint['drill'] {
  const { succeededAt, failedAt, startedAt, error = '' } = plan?.state ?? {};
  const at = error === '' ? succeededAt : (failedAt ?? startedAt);
  return at ? { at, error, passedAt: succeededAt ?? undefined } : undefined;
}
