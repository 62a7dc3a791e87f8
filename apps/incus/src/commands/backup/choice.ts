import { isFromFuture } from '@incus/base/clock.js';
import type { RepositoryBackup } from '@incus/api/storage/backup-repository.js';
import { BackupRuns, isComplete } from '@incus/api/storage/backup-runs.js';
import type { FlagValues } from '../../cli/flags.js';
import { textFlag } from '../../cli/flags.js';
import { endOfTime } from '../../input/local-time.js';
import { localDate } from '../../output/dates.js';
import { quoted } from '../../output/go-text.js';
import type { Located } from '../objects/kind.js';
import type { Subject } from './subject.js';
import { isInPool, shortId, subjectText } from './subject.js';
import { STACK_BACKUPS_EXTENSION } from './stacks.js';

export const CHOICE_FLAGS = {
  at: textFlag('Use the latest backup at or before this time'),
  id: textFlag('Use the backup with this ID'),
};

export const CHOICE_HELP = `The latest backup is used unless --at or --id names a different one. --at takes local time, such as "2026-12-01 13:00",
the form that "incus backup list" prints, or RFC 3339. A date alone means the end of that day.`;

type Choice = FlagValues<typeof CHOICE_FLAGS>;

/** An error lists this many backups. */
const LISTED_MAX = 10;

export function checkChoice({ at, id }: Choice): void {
  if (at !== '' && id !== '') throw new Error('Cannot use --at and --id together');
  if (at !== '') endOfTime(at);
}

/** Oldest first. Without a subject, all of the project. */
export async function listBackups({ client, url }: Located, subject?: Subject, allProjects = false): Promise<RepositoryBackup[]> {
  if (subject?.type === 'stack') {
    await client.requireExtension(STACK_BACKUPS_EXTENSION);
    const all = (await client.get<RepositoryBackup[]>(`${url}/backups`, { query: { type: 'instance' } })).value;
    return all.filter(({ stack, series }) => stack?.name === subject.name && stack.series === series);
  }
  const query = {
    recursion: 1,
    type: subject?.type,
    name: subject?.name || undefined,
    pool: subject?.pool || undefined,
    'all-projects': allProjects ? 'true' : undefined,
  };
  return (await client.get<RepositoryBackup[]>(`${url}/backups`, { query })).value;
}

/** The backups of all instances, if one of these lacks a service. A different member may have stored that. */
export async function backupsAround(
  { client, url }: Located,
  backups: readonly RepositoryBackup[],
  allProjects = false,
): Promise<RepositoryBackup[]> {
  if (!backups.some(({ stack }) => stack?.services.some(({ backup }) => backup === ''))) return [];
  const query = { type: 'instance', 'all-projects': allProjects ? 'true' : undefined };
  return (await client.get<RepositoryBackup[]>(`${url}/backups`, { query })).value;
}

/** @throws Error that lists the backups that exist, if none is the wanted one */
export async function chooseBackup(repository: Located, subject: Subject, { at, id }: Choice): Promise<RepositoryBackup> {
  const backups = await listBackups(repository, subject);
  const none = `Repository ${quoted(repository.names[0]!)} has no backup of ${subjectText(subject)}`;
  if (backups.length === 0) throw new Error(`${none} in project ${quoted(repository.client.project || 'default')}`);
  if (id !== '') {
    const [found, other] = backups.filter((backup) => backup.id.startsWith(id));
    if (found === undefined) throw new Error(`${none} with the ID ${quoted(id)}. ${listed('latest', backups, backups.slice(-LISTED_MAX))}`);
    if (other !== undefined) throw new Error(`Several backups have an ID that starts with ${quoted(id)}. Give more digits`);
    return found;
  }
  const own = candidates(backups, subject, repository.client.project || 'default');
  // Each member can have a volume of its own with this name.
  const members = [...new Set(new Map(own.map(({ series, location }) => [series, location])).values())];
  if (isInPool(subject.type) && members.length > 1)
    throw new Error(
      `Members ${members.map(quoted).join(' and ')} have backed up different ${subject.type === 'custom' ? 'volumes' : 'buckets'} of this name. Choose one with --id from "incus backup list"`,
    );
  if (subject.type === 'server' && areInterleaved(own, ({ series }) => series))
    throw new Error('Several servers or clusters back up to this repository. Choose a backup with --id from "incus backup list --server"');
  if (subject.type !== 'server' && areInterleaved(own, ({ writer }) => writer))
    throw new Error(
      `Several servers or clusters back up ${subjectText(subject)} to this repository. Choose a backup with --id from "incus backup list"`,
    );
  const endMs = at === '' ? Infinity : endOfTime(at);
  const isEarly = (backup: RepositoryBackup): boolean => Date.parse(backup.created_at) <= endMs;
  const early = own.filter(isEarly);
  const runs = new BackupRuns(subject.type === 'stack' ? own : await backupsAround(repository, early));
  const fits = (one: RepositoryBackup): boolean =>
    isComplete(runs.whole(one)) && (subject.type !== 'stack' || runs.others(one).every(isEarly));
  const found = early.findLast(fits) ?? early.at(-1);
  if (found === undefined)
    throw new Error(`${none} at or before ${quoted(at)}. ${listed('oldest', backups, backups.slice(0, LISTED_MAX))}`);
  if (at === '' && own.length > 1 && isFromFuture(Date.parse(found.created_at), Date.now()))
    throw new Error(
      `The latest backup is dated in the future, so a clock is wrong. Choose one with --at or --id. ${listed('latest', own, own.slice(-LISTED_MAX))}`,
    );
  return found;
}

/** Those of the object that has the name now. Only if it has none, those of earlier ones, and last those of other servers. */
function candidates(backups: readonly RepositoryBackup[], { type, name, pool }: Subject, project: string): readonly RepositoryBackup[] {
  if (type === 'server') return backups;
  const present = backups.filter(
    ({ owner }) => type !== 'stack' && owner?.name === name && (isInPool(type) ? owner.pool === pool : owner.project === project),
  );
  return [present, backups.filter(({ foreign }) => foreign !== true)].find((some) => some.length > 0) ?? backups;
}

/** Whether a different source has written since the latest one began. */
function areInterleaved(backups: readonly RepositoryBackup[], sourceOf: (backup: RepositoryBackup) => string | undefined): boolean {
  const sources = backups.map(sourceOf);
  return sources.slice(sources.indexOf(sources.at(-1))).some((source) => source !== sources.at(-1));
}

function listed(which: string, all: readonly RepositoryBackup[], shown: readonly RepositoryBackup[]): string {
  const heading = shown.length === all.length ? 'It has:' : `The ${which} ${shown.length} of ${all.length} are:`;
  return [heading, ...shown.map((backup) => `  ${shortId(backup)}  ${localDate(backup.created_at)}`)].join('\n');
}
