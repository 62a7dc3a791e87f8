import { join } from 'node:path';
import { z } from 'zod';
import type { KeepRule } from '@incus/api/values/keep-policy.js';
import { ifPresent } from '../host/files/if-present.js';
import { lstat, rm, writeFile } from '../host/lanes/files.js';
import { eachLine, type Restic, type ResticRun } from './restic.js';
import { failedBy, ResticFault } from './restic-complaints.js';
import { inTime, LIST_BYTES_MAX, type SnapshotLabels } from './restic-snapshots.js';

type Waiting = Pick<ResticRun, 'signal' | 'onLocked' | 'prepare'>;

/** Of hosts or snapshots in one command line. */
const BATCH = 1_000;

/** restic keeps a copy of each in the run's directory. */
const PACKS_AT_ONCE = 8;

const batchesOf = <T>(items: readonly T[], size = BATCH): T[][] =>
  Array.from({ length: Math.ceil(items.length / size) }, (_, index) => items.slice(index * size, (index + 1) * size));

/** Before 0.19, restic succeeds although it could not remove a snapshot, as in an append-only repository. */
async function forget(restic: Restic, args: readonly string[], run: Waiting): Promise<void> {
  let refusal: string | undefined;
  await restic.run(['forget', ...args], { ...run, onComplaint: (text) => void (refusal ??= /^unable to remove.*/.exec(text)?.[0]) });
  if (refusal !== undefined) throw new ResticFault('other', `${restic.shown}: ${refusal}`);
}

/** @throws ResticFault */
export const openRepository = (restic: Restic, signal: AbortSignal): Promise<void> =>
  inTime(restic, signal, (bounded) => restic.run(['cat', 'config', '--no-lock'], { signal: bounded }));

/** Those of processes that have ended on this host, and all that were not renewed for half an hour. */
export const removeStaleLocks = (restic: Restic, signal: AbortSignal): Promise<void> =>
  inTime(restic, signal, (bounded) => restic.run(['unlock'], { signal: bounded }));

/** Also those of programs that are at work. */
export const removeAllLocks = (restic: Restic, signal: AbortSignal): Promise<void> =>
  inTime(restic, signal, (bounded) => restic.run(['unlock', '--remove-all'], { signal: bounded }));

export async function countLocks(restic: Restic, signal: AbortSignal): Promise<number> {
  const listed = await inTime(restic, signal, (bounded) =>
    restic.output(['list', 'locks', '--no-lock'], { signal: bounded }, LIST_BYTES_MAX),
  );
  return listed.toString().split('\n').filter(Boolean).length;
}

/** Resolves when the repository has answered, and has granted a lock as for a backup. */
export const untilUnlocked = (restic: Restic, run: Waiting): Promise<void> => restic.run(['cat', 'config'], run);

/** Stores a snapshot that only carries its labels. */
export function saveMark(restic: Restic, { host, tags }: SnapshotLabels, run: Waiting): Promise<void> {
  const prepare = (folder: string) => writeFile(join(folder, 'mark'), '').then(() => ({}));
  return restic.run(['backup', '--force', `--host=${host}`, `--tag=${tags.join(',')}`, 'mark'], { ...run, prepare });
}

/** Opens the repository, and creates it if it does not exist. @throws ResticFault */
export async function openOrCreate(restic: Restic, signal: AbortSignal): Promise<void> {
  try {
    await openRepository(restic, signal);
  } catch (error) {
    if (!failedBy(error, 'missing')) throw error;
    await inTime(restic, signal, (bounded) => restic.run(['init'], { signal: bounded }));
  }
}

const GroupsSchema = z.array(z.object({ remove: z.array(z.object({ id: z.string() })).nullish() })).nullable();

/** Of each host's snapshots with the tag and those of `restic`, the IDs of those that no rule keeps. It changes nothing. */
export async function expiredSnapshots(
  restic: Restic,
  { hosts, tag, rules }: { readonly hosts: readonly string[]; readonly tag: string; readonly rules: readonly KeepRule[] },
  signal: AbortSignal,
): Promise<string[]> {
  const common = ['forget', '--dry-run', '--no-lock', '--json', '--group-by', 'host', `--tag=${[tag, ...restic.tags].join(',')}`];
  const keep = rules.map(({ unit, count }) => `--keep-${unit}=${count}`);
  const expired: string[][] = [];
  for (const batch of batchesOf(hosts)) {
    const args = [...common, ...batch.map((host) => `--host=${host}`), ...keep];
    // The answer lists each kept snapshot twice.
    const text = await inTime(restic, signal, (bounded) => restic.output(args, { signal: bounded }, 3 * LIST_BYTES_MAX));
    const groups = GroupsSchema.parse(JSON.parse(text.toString() || 'null')) ?? [];
    expired.push(groups.flatMap(({ remove }) => remove ?? []).map(({ id }) => id));
  }
  return expired.flat();
}

/** @param run Its `prepare` runs before each attempt, and can call the removal off. */
export async function forgetSnapshots(restic: Restic, ids: readonly string[], run: Waiting): Promise<void> {
  for (const batch of batchesOf(ids)) await forget(restic, batch, run);
}

/** Frees the space of data that no snapshot needs. */
export const prune = (restic: Restic, run: Waiting): Promise<void> => restic.run(['prune'], { ...run, limits: 'upload' });

export interface Damage {
  readonly text: string;
  /** Those that `restic repair packs` can salvage. */
  readonly packs: readonly string[];
}

/** One of several parts of equal size, counted from 1. The name of a pack decides its part. */
export interface DataPart {
  readonly number: number;
  readonly of: number;
}

interface CheckRun extends Waiting {
  readonly onShare: (share: number) => void;
  /** Default: all data is read. */
  readonly part?: DataPart | undefined;
}

/** Checks the structure and reads the data. @returns Undefined for a sound repository. @throws ResticFault when it cannot tell */
export async function checkRepository(restic: Restic, run: CheckRun): Promise<Damage | undefined> {
  // The lock of a check keeps all backups out for hours. Without it, a prune at the same time looks like damage: so damage is confirmed.
  return (await check(restic, ['--no-lock'], run)) && check(restic, [], run);
}

async function check(restic: Restic, flags: readonly string[], { part, ...run }: CheckRun): Promise<Damage | undefined> {
  const seen = { first: '', packs: [] as string[], hasErrors: false };
  const onComplaint = (text: string): void => {
    if (seen.first === '' && /\b[0-9a-f]{8}/.test(text) && !/lock/i.test(text)) seen.first = text.slice(0, 300);
    seen.packs.push(...(/^restic repair packs ([0-9a-f ]+)$/.exec(text)?.[1]?.split(' ') ?? []));
    seen.hasErrors ||= /repository contains errors|LoadIndex returned errors/.test(text);
  };
  const output = eachLine((line) => {
    const percent = /([\d.]+)%\s+\d+ \/ \d+ packs/.exec(line)?.[1];
    if (percent !== undefined) run.onShare(Number(percent) / 100);
  });
  const data = part === undefined ? '--read-data' : `--read-data-subset=${part.number}/${part.of}`;
  try {
    await restic.run(['check', data, ...flags], { ...run, limits: 'download', onComplaint, output });
    return undefined;
  } catch (error) {
    if (!seen.hasErrors || !failedBy(error, 'other')) throw error;
    return { text: seen.first || 'restic check found errors', packs: seen.packs };
  }
}

/** Takes missing and damaged data out of the index, so that the next snapshots store it again. */
export async function dropDamagedData(restic: Restic, { packs }: Damage, run: Waiting): Promise<void> {
  for (const batch of batchesOf(packs, PACKS_AT_ONCE)) await restic.run(['repair', 'packs', ...batch], run);
  await restic.run(['repair', 'index'], run);
}

/** Exchanges a tag of snapshots, and then replaces all that have the new one by what is left of them. */
export async function salvage(restic: Restic, ids: readonly string[], tags: { from: string; to: string }, run: Waiting): Promise<void> {
  for (const batch of batchesOf(ids)) await restic.run(['tag', `--remove=${tags.from}`, `--add=${tags.to}`, ...batch], run);
  await restic.run(['repair', 'snapshots', '--forget', `--tag=${tags.to}`], run);
}

/**
 * restic cannot remove a file in `snapshots` that it cannot load. In a directory of this server, this removes the empty ones.
 * @returns The paths in the repository of the others.
 */
export async function clearUnreadableSnapshots(restic: Restic, signal: AbortSignal): Promise<string[]> {
  const ids = new Set<string>();
  const onComplaint = (text: string): void => {
    const id = /^Ignoring "([0-9a-f]{64})"/.exec(text)?.[1];
    if (id !== undefined) ids.add(id);
  };
  await inTime(restic, signal, (bounded) => restic.run(['snapshots', '--no-lock', '--no-cache'], { signal: bounded, onComplaint }));
  const left: string[] = [];
  for (const path of [...ids].map((id) => `snapshots/${id}`)) {
    const file = restic.directory === undefined ? undefined : join(restic.directory, path);
    if (file !== undefined && (await ifPresent(lstat(file)))?.size === 0) await rm(file);
    else left.push(path);
  }
  return left;
}
