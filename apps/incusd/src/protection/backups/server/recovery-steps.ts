/** Matches what the lost servers had with the backups and with what is restored already. Pure. */
import { groupedBy } from '@incus/base/grouped-by.js';
import { isFromFuture } from '@incus/base/clock.js';
import type { RecoveryStep } from '@incus/api/storage/backup-recovery.js';
import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import { BackupRuns, isComplete } from '@incus/api/storage/backup-runs.js';
import { quote } from '@incus/api/values/go-text.js';
import type { Item, LostObject, Recovery } from '@incus/db/repositories/backups/backup-recovery.repository.js';
import { claimsOf } from '../core/series.js';
import { section } from './lost-content.js';

export type FoundBackup = RepositoryBackup & { readonly repository: string };
type Named = Pick<LostObject, 'kind' | 'project' | 'pool' | 'name'>;

export interface RecoveryFacts {
  readonly recovery: Recovery;
  readonly objects: readonly Item<LostObject>[];
  /** Of instances, custom volumes and buckets, oldest first. */
  readonly backups: readonly FoundBackup[];
  /** The member that has taken the place of a former one. Undefined: none yet. */
  readonly targetOf: (member: string) => string | undefined;
  /** The creation date of the instance of that name, or of that member's volume. Undefined: there is none. */
  readonly existing: (object: Named, target: string) => string | undefined;
}

const labelOf = ({ kind, project, pool, name }: Named): string =>
  kind === 'instance' ? `instance ${project}/${name}` : `${kind === 'custom' ? 'volume' : kind} ${project}/${pool}/${name}`;
export const namedOf = ({ type, project, pool, name }: FoundBackup): Named => ({
  kind: type === 'custom' || type === 'bucket' ? type : 'instance',
  project,
  pool,
  name,
});
const isBefore = (a: string, b: string): boolean => Date.parse(a) < Date.parse(b);

export const notBack = (member: string): string =>
  `Member ${quote(member)} is not back. Let a new server join under that name, or use --move ${member}=MEMBER`;

/** An instance or volume to bring back. */
interface Wanted extends Named {
  /** Undefined: the database does not know it. */
  readonly item: Item<LostObject> | undefined;
  readonly member: string;
  readonly backup: FoundBackup | undefined;
}

export function recoverySteps(facts: RecoveryFacts): {
  readonly steps: RecoveryStep[];
  readonly notices: string[];
  readonly lost: string[];
} {
  const future = new Set(fromFuture(facts));
  const { wanted, unknown, deleted } = match({ ...facts, backups: facts.backups.filter((backup) => !future.has(backup) && !backup.path) });
  const lost: string[] = [];
  const places = new Set<string>();
  const isAtHome = ({ member }: Wanted): number => Number(facts.targetOf(member) === member);
  // Volumes of several members may have one name. On a member that gets several of them, its own keeps the name.
  const steps = [...wanted.toSorted((a, b) => isAtHome(b) - isAtHome(a)), ...unknown].flatMap((one) => {
    const target = facts.targetOf(one.member);
    const createdAt = facts.existing(one, target ?? one.member);
    if (one.backup === undefined && createdAt !== one.item?.createdAt) {
      lost.push(labelOf(one));
      return [];
    }
    const place = `${labelOf(one)} ${target ?? one.member}`;
    const isTaken = places.has(place) || (createdAt !== undefined && !isBefore(createdAt, facts.recovery.beganAt));
    places.add(place);
    if (one.item === undefined ? createdAt !== undefined && !isTaken : one.item.state === 'done') return [];
    const error = target === undefined ? notBack(one.member) : isTaken ? taken(one) : '';
    return [{ step: stepOf(one, facts.recovery, { target: target ?? '', error }, createdAt !== undefined), start: one.item?.start }];
  });
  const isInstance = ({ step }: (typeof steps)[number]): number => Number(step.type === 'instance');
  return {
    steps: steps
      .sort((a, b) => isInstance(a) - isInstance(b) || (b.start?.priority ?? 0) - (a.start?.priority ?? 0))
      .map(({ step }) => step),
    lost,
    notices: [
      ...section(`These have no backup${facts.recovery.until ? ` up to ${facts.recovery.until}` : ''}, and are lost:`, lost),
      ...section(
        'These backups are dated in the future, so earlier ones are used. Check the clock of this server:',
        [...future].map((backup) => `${labelOf(namedOf(backup))}: ${backup.id.slice(0, 8)} of ${backup.created_at}`),
      ),
      ...section('These are newer than the backup of the server. They are restored, but not started:', unknown.map(labelOf)),
      ...section('These were deleted before the backup of the server. "incus backup restore" brings one back:', deleted),
    ],
  };
}

/** Those that a wrong clock has dated, and that would pass for the latest. One is better than none, so a series keeps them if it has no other. */
function fromFuture({ recovery, backups }: RecoveryFacts): FoundBackup[] {
  const isFuture = ({ created_at: time }: FoundBackup): boolean => isFromFuture(Date.parse(time), Date.parse(recovery.beganAt));
  const valid = new Set(backups.filter((backup) => !isFuture(backup)).map(({ series }) => series));
  return backups.filter((backup) => isFuture(backup) && valid.has(backup.series));
}

const taken = ({ backup }: Wanted): string =>
  `Its name is taken. Rename the one that has it, or restore the backup ${backup?.id.slice(0, 8) ?? ''} under a new name and use --give-up`;

function match({ recovery, objects, backups: all }: RecoveryFacts): { wanted: Wanted[]; unknown: Wanted[]; deleted: string[] } {
  const { until } = recovery;
  const backups = all.filter(({ created_at: time }) => until === undefined || !isBefore(until, time));
  const runs = new BackupRuns(backups);
  // Without a complete one, the data of the root disk is better than none.
  const latestOf = (own: readonly FoundBackup[]): FoundBackup | undefined =>
    own.findLast((one) => isComplete(runs.whole(one))) ?? own.at(-1);
  const isNewer = (backup: FoundBackup): boolean => isBefore(recovery.backedUpAt, backup.created_at);
  const bySeries = groupedBy(backups, ({ series }) => series);
  const claims = claimsOf(objects, all);
  const claimants = groupedBy(
    [...claims.values()].flatMap((claim) => claim.all),
    (series) => series,
  );
  // The series of what was deleted before the backup of the server, or first backed up after it.
  const others = [...bySeries].flatMap(([series, own]) => (claimants.has(series) ? [] : (latestOf(own) ?? [])));
  const namesakes = groupedBy(others.toSorted(byTime), (backup) => labelOf(namedOf(backup)));
  const wanted = objects.map((item): Wanted => {
    const isOfMember = ({ location }: FoundBackup): boolean => item.kind === 'instance' || item.member === '' || location === item.member;
    // Release 0.2.0 gives one series to restored volumes of one name on several members.
    const ofSeries = (series: string): FoundBackup[] =>
      (bySeries.get(series) ?? []).filter((one) => claimants.get(series)?.length === 1 || isOfMember(one));
    const own = latestOf((claims.get(item)?.all ?? []).flatMap(ofSeries).sort(byTime));
    // A newer backup of a different series is of this object's first one, or of the object that has taken its name.
    const heir = namesakes.get(labelOf(item))?.findLast((one) => isNewer(one) && isOfMember(one));
    const isReplaced = heir !== undefined && (own === undefined || !isNewer(own) || (own.name === item.name && byTime(own, heir) < 0));
    const backup = isReplaced ? heir : own;
    if (backup === undefined || !isNewer(backup)) return { ...item, item, backup };
    return { ...item, ...namedOf(backup), item, backup, member: item.member === '' ? '' : backup.location };
  });
  const used = new Set(wanted.map(({ backup }) => backup));
  const places = new Map<string, FoundBackup>();
  for (const backup of others.toSorted(byTime)) places.set(placeOf({ ...namedOf(backup), member: backup.location }), backup);
  const occupied = new Set(wanted.filter(({ backup }) => backup !== undefined).map(placeOf));
  const unused = [...places].flatMap(([place, backup]) => (used.has(backup) || occupied.has(place) ? [] : backup));
  const unknown = unused
    .filter(isNewer)
    .map((backup): Wanted => ({ ...namedOf(backup), item: undefined, member: backup.location, backup }));
  const atInstant = withSets([...wanted, ...unknown], backups);
  return {
    wanted: wanted.map(atInstant),
    unknown: unknown.reverse().map(atInstant),
    deleted: [...new Set(unused.filter((backup) => !isNewer(backup)).map((backup) => labelOf(namedOf(backup))))],
  };
}

const byTime = (a: FoundBackup, b: FoundBackup): number => Date.parse(a.created_at) - Date.parse(b.created_at);

/** Each member can have a volume or bucket of its own with one name. */
const placeOf = (one: Named & Pick<Wanted, 'member'>): string => `${labelOf(one)} ${one.kind === 'instance' ? '' : one.member}`;

/** A dependent volume, and one of a stack, gets the backup of its instance's instant, also if it has a later one. */
function withSets(all: readonly Wanted[], backups: readonly FoundBackup[]): (one: Wanted) => Wanted {
  const byId = new Map(backups.map((backup) => [backup.id, backup]));
  const sets = all.flatMap(({ backup }) => backup ?? []).sort(byTime);
  const parts = sets.flatMap(({ volumes = [], stack }) => volumes.filter(({ dependent, backup }) => dependent || (stack && backup !== '')));
  const ofSeries = new Map(parts.map(({ series, backup }) => [series, byId.get(backup)]));
  return (one) => ({ ...one, backup: (one.backup && ofSeries.get(one.backup.series)) ?? one.backup });
}

function stepOf(wanted: Wanted, recovery: Recovery, place: Pick<RecoveryStep, 'target' | 'error'>, exists: boolean): RecoveryStep {
  const { item, backup, kind, project, name } = wanted;
  const isOutdated = item !== undefined && backup !== undefined && isBefore(backup.created_at, recovery.backedUpAt);
  return {
    ...{ id: item?.id ?? 0, type: kind, project, name, ...place },
    pool: kind !== 'instance' || isOutdated ? wanted.pool : '',
    backup: exists || backup === undefined ? null : { repository: backup.repository, id: backup.id, created_at: backup.created_at },
    settings: isOutdated && (item.state === 'pending' || !exists) ? item.settings : null,
    starts: item?.start !== undefined,
    start_delay: item?.start?.delaySeconds ?? 0,
  };
}
