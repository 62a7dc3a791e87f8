/** Each cluster member backs up its own services of a stack. The sets that they make on one occasion are a run. */
import type { RepositoryBackup } from './backup-repository.js';

/** The sets of a run begin within this time, which is less than that between the runs of an hourly schedule. */
const RUN_MS = 50 * 60_000;

/** For each set, the backup of the service that it was made for. Oldest first. */
type Run = readonly RepositoryBackup[];

const timeOf = ({ created_at: time }: RepositoryBackup): number => Date.parse(time);
const heldServices = ({ stack }: RepositoryBackup): string[] => stack?.services.flatMap(({ name, backup }) => (backup ? name : [])) ?? [];
const hasVolumes = ({ volumes = [] }: RepositoryBackup): boolean => volumes.every(({ backup }) => backup !== '');
const overlap = (a: RepositoryBackup, b: RepositoryBackup): boolean =>
  a.location === b.location || heldServices(a).some((name) => heldServices(b).includes(name));

export const isComplete = ({ volumes = [], stack, series }: RepositoryBackup): boolean =>
  [...volumes, ...(stack?.series === series ? stack.services : [])].every(({ backup }) => backup !== '');

/** The volumes as `POOL/NAME`, and the host paths. */
export const placesOfBackup = ({ volumes = [] }: RepositoryBackup): string[] =>
  volumes.map(({ path, pool, name }) => path ?? `${pool}/${name}`);

/** No tag names a run, so this finds the fewest and shortest. The nearest set may be of the next run, if one follows at once. */
function divide(sets: Run): Run[] {
  const best = [{ cost: 0, start: 0 }];
  for (const [end, last] of sets.entries()) {
    let choice = { cost: best[end]!.cost + RUN_MS, start: end };
    for (let start = end - 1; start >= 0; start--) {
      const span = timeOf(last) - timeOf(sets[start]!);
      if (span >= RUN_MS || sets.slice(start + 1, end + 1).some((one) => overlap(one, sets[start]!))) break;
      const cost = best[start]!.cost + RUN_MS + span;
      if (cost < choice.cost) choice = { cost, start };
    }
    best.push(choice);
  }
  const runs = [];
  for (let end = sets.length; end > 0; end = best[end]!.start) runs.push(sets.slice(best[end]!.start, end));
  return runs;
}

export class BackupRuns {
  private readonly bySet = new Map<string | undefined, Run>();

  constructor(backups: readonly RepositoryBackup[]) {
    const sets = backups.filter(({ stack, series, set }) => set && stack?.series === series).sort((a, b) => timeOf(a) - timeOf(b));
    const stacks = Map.groupBy(sets, ({ writer, project, stack }) => JSON.stringify([writer, project, stack?.name]));
    for (const run of [...stacks.values()].flatMap(divide)) for (const { set } of run) this.bySet.set(set, run);
  }

  /** The sets that other members have made in the same run. */
  others({ set }: RepositoryBackup): RepositoryBackup[] {
    return this.bySet.get(set)?.filter((one) => one.set !== set) ?? [];
  }

  /** The backup with the services of the other sets, and without their data in `left_out`. A set that has lost a volume does not count. */
  whole(backup: RepositoryBackup): RepositoryBackup {
    const { stack, left_out: leftOut = [] } = backup;
    const others = this.others(backup).filter(hasVolumes);
    if (stack === undefined || others.length === 0) return backup;
    const held = others.flatMap((one) => one.stack?.services ?? []).filter((one) => one.backup !== '');
    const services = stack.services.map((one) => (one.backup === '' && held.find(({ name }) => name === one.name)) || one);
    const places = others.flatMap(placesOfBackup);
    return { ...backup, stack: { ...stack, services }, left_out: leftOut.filter((name) => !places.includes(name)) };
  }
}

/** For a stack that is created again: the services that the run lacks get their backup that is nearest in time, of a different member. */
export function withOtherMembers(chosen: RepositoryBackup, backups: readonly RepositoryBackup[]): RepositoryBackup {
  const backup = new BackupRuns(backups).whole(chosen);
  const { stack } = backup;
  if (stack === undefined) return backup;
  const distanceOf = (one: RepositoryBackup): number => Math.abs(timeOf(one) - timeOf(backup));
  const others = backups
    .filter((one) => one.stack?.name === stack.name && one.project === backup.project && one.writer === backup.writer)
    .filter((one) => one.location !== backup.location && hasVolumes(one))
    .sort((a, b) => distanceOf(a) - distanceOf(b));
  const services = stack.services.map((one) => ({
    ...one,
    backup: one.backup || (others.find(({ name }) => name === one.name)?.id ?? ''),
  }));
  return { ...backup, stack: { ...stack, services } };
}
