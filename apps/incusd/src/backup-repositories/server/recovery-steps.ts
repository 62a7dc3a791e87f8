/** Matches what the lost servers had with the backups and with what is restored already. Pure. */
import type { RecoveryStep } from '@incus/api/storage/backup-recovery.js';
import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import { quote } from '@incus/api/values/go-text.js';
import type { Item, LostObject, Recovery } from '@incus/db/repositories/backups/backup-recovery.repository.js';
import { seriesOf } from '../core/subjects.js';
import { section } from './lost-content.js';

export type FoundBackup = RepositoryBackup & { readonly repository: string; readonly series: string };
type Named = Pick<LostObject, 'kind' | 'project' | 'pool' | 'name'>;

export interface RecoveryFacts {
  readonly recovery: Recovery;
  readonly objects: readonly Item<LostObject>[];
  /** Of instances and custom volumes, oldest first. */
  readonly backups: readonly FoundBackup[];
  /** The member that has taken the place of a former one. Undefined: none yet. */
  readonly targetOf: (member: string) => string | undefined;
  /** The creation date of the instance of that name, or of that member's volume. Undefined: there is none. */
  readonly existing: (object: Named, target: string) => string | undefined;
}

const labelOf = ({ kind, project, pool, name }: Named): string =>
  kind === 'custom' ? `volume ${project}/${pool}/${name}` : `instance ${project}/${name}`;
const namedOf = (backup: FoundBackup): Named => ({ ...backup, kind: backup.type === 'custom' ? 'custom' : 'instance' });
const isBefore = (a: string, b: string): boolean => Date.parse(a) < Date.parse(b);

export const notBack = (member: string): string =>
  `Member ${quote(member)} is not back. Let a new server join under that name, or use --move ${member}=MEMBER`;

function groupBy<T>(all: readonly T[], keyOf: (one: T) => string): Map<string, T[]> {
  const groups = new Map<string, T[]>();
  for (const one of all) {
    const group = groups.get(keyOf(one)) ?? [];
    group.push(one);
    groups.set(keyOf(one), group);
  }
  return groups;
}

/** An instance or volume to bring back. */
interface Wanted extends Named {
  /** Undefined: the database does not know it. */
  readonly item: Item<LostObject> | undefined;
  readonly member: string;
  readonly backup: FoundBackup | undefined;
}

export function recoverySteps(facts: RecoveryFacts): { readonly steps: RecoveryStep[]; readonly notices: string[] } {
  const { wanted, unknown, deleted } = match(facts);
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
    notices: [
      ...section('These have no backup, and are lost:', lost),
      ...section('These are newer than the backup of the server. They are restored, but not started:', unknown.map(labelOf)),
      ...section('These were deleted or renamed before the backup of the server. "incus backup restore" brings one back:', deleted),
    ],
  };
}

const taken = ({ backup }: Wanted): string =>
  `Its name is taken. Rename the one that has it, or restore the backup ${backup?.id.slice(0, 8) ?? ''} under a new name and use --give-up`;

function match({ recovery, objects, backups }: RecoveryFacts): { wanted: Wanted[]; unknown: Wanted[]; deleted: string[] } {
  const byLabel = groupBy(backups, (backup) => labelOf(namedOf(backup)));
  const namesakes = groupBy(objects, labelOf);
  const isNewer = (backup: FoundBackup): boolean => isBefore(recovery.backedUpAt, backup.created_at);
  const wanted = objects.map((item): Wanted => {
    // A backup of a different series is of an instance or volume that had the name before, or got it since.
    const series = seriesOf({ ...item, type: item.kind === 'custom' ? 'custom' : 'container' });
    const named = (byLabel.get(labelOf(item)) ?? []).filter((backup) => backup.series === series || isNewer(backup));
    const own = named.filter(({ location }) => location === item.member);
    const isBound = item.kind === 'custom' && item.member !== '';
    const backup = (isBound && (own.length > 0 || namesakes.get(labelOf(item))?.length !== 1) ? own : named).at(-1);
    const hasMoved = backup !== undefined && isNewer(backup) && item.member !== '';
    return { ...item, item, backup, member: hasMoved ? backup.location : item.member };
  });
  const claims = groupBy(wanted, labelOf);
  const others = [...byLabel].flatMap(([label, named]) => {
    const claimed = (claims.get(label) ?? []).filter(({ backup }) => backup !== undefined);
    if (claimed.some(({ kind, member }) => kind === 'instance' || member === '')) return [];
    const latest = new Map(named.map((backup) => [backup.type === 'custom' ? backup.location : '', backup]));
    return [...latest.values()]
      .filter((backup) => claimed.length === 0 || (isNewer(backup) && !claimed.some(({ member }) => member === backup.location)))
      .sort((a, b) => Date.parse(b.created_at) - Date.parse(a.created_at));
  });
  return {
    wanted,
    unknown: others.filter(isNewer).map((backup) => ({ ...namedOf(backup), item: undefined, member: backup.location, backup })),
    deleted: [...new Set(others.filter((backup) => !isNewer(backup)).map((backup) => labelOf(namedOf(backup))))],
  };
}

function stepOf(wanted: Wanted, recovery: Recovery, place: Pick<RecoveryStep, 'target' | 'error'>, exists: boolean): RecoveryStep {
  const { item, backup, kind, project, name } = wanted;
  const isOutdated = item !== undefined && backup !== undefined && isBefore(backup.created_at, recovery.backedUpAt);
  return {
    ...{ id: item?.id ?? 0, type: kind, project, name, ...place },
    pool: kind === 'custom' || isOutdated ? wanted.pool : '',
    backup: exists || backup === undefined ? null : { repository: backup.repository, id: backup.id, created_at: backup.created_at },
    settings: isOutdated && (item.state === 'pending' || !exists) ? item.settings : null,
    starts: item?.start !== undefined,
    start_delay: item?.start?.delaySeconds ?? 0,
  };
}
