/** The gaps of `incus protection list` that the checks `failover`, `backup` and `restore` do not report. */
import { groupedBy } from '@incus/base/grouped-by.js';
import type { Protection, RestoreProtection } from '@incus/api/cluster/protection.js';
import { quote } from '@incus/api/values/go-text.js';
import { type RestoreGap, restoreGapOf } from '../../../protection/status/gap-remedies.js';
import { backUp } from '../../../protection/status/mending-actions.js';
import type { ScheduledJob } from '../facts/backup-facts.js';
import type { ClusterFacts } from '../facts/cluster-facts.js';
import { type Check, counted, incus, named, type Note, type Notes } from './check.js';
import { isHeldUp, isUnrestorable, LIST, urlOf } from './protection.js';

/** How health reports each gap of a restore: by a finding of this check, or by a note that begins with this text. */
const RESTORE_GAPS: Readonly<Record<RestoreGap, { readonly check: 'backup' | 'restore' } | { readonly note: string }>> = {
  'repository-unavailable': { check: 'restore' },
  // Only an object that has never had a backup. The others are findings of `restore`.
  'not-restorable': { note: 'No backup has been made yet of' },
  'backup-incomplete': { check: 'restore' },
  'backup-overdue': { check: 'backup' },
  'drill-failed': { check: 'backup' },
  'host-path-left-out': { note: 'A host path is left out of the backups of' },
  'volume-left-out': { note: 'An attached volume is left out of the backups of' },
  'same-disk': { note: 'The only backups are on the same disk as the data of' },
};

interface Gap {
  readonly code: RestoreGap;
  readonly object: Protection;
  readonly restore: RestoreProtection;
}

function restoreGaps({ protection: { objects, repositories } }: ClusterFacts): Gap[] {
  const silent = repositories.flatMap(({ name, problem }) => (problem === '' ? [] : name));
  const gaps: Gap[] = [];
  for (const object of objects)
    for (const restore of object.restores) {
      const code = restoreGapOf(restore, silent.includes(restore.repository));
      if (code !== undefined) gaps.push({ code, object, restore });
    }
  return gaps;
}

const titleOf = ({ type, name, project }: Protection): string => `${type} ${named(name, project)}`;

/** One note for many objects, because most objects of a large cluster can have the same gap. */
function noteOf(x_code: string, [first, ...more]: readonly [Protection, ...Protection[]], sentence: (who: string) => string): Note {
  const who = `${titleOf(first)}${more.length === 0 ? '' : ` and ${counted(more.length, 'other')}`}`;
  const entity_url = more.length === 0 ? urlOf(first) : '';
  return { x_code, entity_url, message: sentence(who), advice: 'Close the gap, unless you want it so', commands: [LIST] };
}

/** @returns Whether an object is the subject of one of these jobs. */
function subjectsOf(jobs: readonly ScheduledJob[]): (object: Protection) => boolean {
  const keys = new Set(jobs.map(({ project, pool, name }) => `${project}/${pool}/${name}`));
  return ({ type, project, pool, name }) => keys.has(`${project}/${type === 'instance' ? '' : pool}/${name}`);
}

/** The check `backup` reports what a scheduled backup has left out. */
export const incompleteBackups: Check = (facts) => {
  const isReported = subjectsOf(facts.repositoryBackups.jobs.filter(({ omission }) => omission));
  return restoreGaps(facts)
    .filter(({ code, object }) => code === 'backup-incomplete' && !isReported(object))
    .map(({ code, object, restore: { repository, problem } }) => ({
      x_code: code,
      severity: 'warning',
      member: object.location,
      entity_url: urlOf(object),
      message: `The backup of ${titleOf(object)} in repository ${quote(repository)} is not complete: ${problem}`,
      advice: 'Fix the cause, then back it up again',
      commands: [backUp(repository, object.type, object, object.location)],
    }));
};

const NO_REPOSITORY: Note = {
  x_code: 'no-repository',
  message: 'No backup repository exists, so no instance has a backup in one',
  advice: 'Create a repository, and give the instances a schedule',
  commands: [incus('backup repository create', ['NAME', 'URL'])],
};

export const restoreNotes: Notes = (facts) => {
  const { protection, repositoryBackups, instanceCount } = facts;
  if (repositoryBackups.repositories.length === 0) return instanceCount === 0 ? [] : [NO_REPOSITORY];
  // The first listing of the repositories has not ended.
  if (protection.repositories.length === 0) return [];
  // A schedule may be newer than the listing.
  const isScheduled = subjectsOf(repositoryBackups.jobs);
  const [first, ...more] = protection.objects.filter((object) => object.restores.length === 0 && !isScheduled(object));
  const unplanned = first === undefined ? [] : [noteOf('no-backup', [first, ...more], (who) => `No backup is scheduled for ${who}`)];
  const gaps = restoreGaps(facts).filter(({ restore }) => !isUnrestorable(restore));
  const others = [...groupedBy(gaps, ({ code }) => code)].flatMap(([code, [one, ...rest]]) => {
    const way = RESTORE_GAPS[code];
    return 'note' in way ? noteOf(code, [one.object, ...rest.map(({ object }) => object)], (who) => `${way.note} ${who}`) : [];
  });
  return [...unplanned, ...others];
};

/** Failovers that need an operator, or that leave something behind. An instance that is not set up for one has no gap. */
export const failoverNotes: Notes = ({ protection: { objects } }) => {
  const limited = objects.filter(
    (one) => one.type === 'instance' && one.failover.status !== 'none' && one.failover.reason !== '' && !isHeldUp(one),
  );
  return [...groupedBy(limited, ({ failover }) => failover.x_code ?? 'failover-partial')].map(([code, group]) => {
    const { status, reason } = group[0].failover;
    const lead = group.length === 1 ? '' : 'For the first: ';
    return noteOf(code, group, (who) => `The failover of ${who} is ${status === 'manual' ? 'manual' : 'not complete'}. ${lead}${reason}`);
  });
};
