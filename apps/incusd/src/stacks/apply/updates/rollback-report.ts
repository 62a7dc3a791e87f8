import { STACK_SET_PREFIX } from '@incus/api/server/stack.js';
import type { Checkpoint, StackRecord } from '@incus/db/repositories/stacks/stacks.repository.js';
import { Subject } from '../../../core/http/remedies/subject.js';
import type { Mount } from '../../../projects/stacks/workloads.js';
import { coverOf, mountTitle, restoredPart } from './covered-mounts.js';

interface Outcome {
  /** The writable ones of the version that is back. */
  readonly mounts: readonly Mount[];
  /** {@link uncoveredOf} the version that was rolled back. */
  readonly uncovered: readonly string[];
  /** Where the replaced data is. */
  readonly rescues: readonly string[];
  /** The instances that ran before the update, and that the stack no longer has. */
  readonly missing: readonly string[];
}

const listOf = (titles: readonly string[]): string => [...new Set(titles)].join(', ');

export const rollbackCommand = ({ project, name }: Pick<StackRecord, 'project' | 'name'>): string =>
  new Subject([], project).command('stack', 'rollback', name.slice(STACK_SET_PREFIX.length));

/** The titles of the mounts whose files the checkpoint lacks. */
export function uncoveredOf(checkpoint: Checkpoint, mounts: readonly Mount[]): string[] {
  const isCovered = (mount: Mount): boolean =>
    coverOf(checkpoint, mount) !== undefined ||
    checkpoint.addedVolumes.some(({ pool, name }) => pool === mount.volume?.pool && name === mount.volume.name) ||
    (mount.isDependent && checkpoint.changed.some(({ id }) => id === mount.instance.id));
  return mounts.filter((mount) => !isCovered(mount)).map(mountTitle);
}

/** @param report Undefined if the update has failed before its first change. */
export function withProblems(report: string | undefined, problems: readonly string[]): string | undefined {
  if (problems.length === 0) return report;
  const verdict = report?.replace(
    /^The stack is back (as it was at|at its version of) (\S+)\./,
    'The version of $2 is back, but does not work.',
  );
  return [...problems.map((problem) => problem.trimEnd()), ...(verdict === undefined ? [] : [verdict])].join('\n');
}

/** The last line of a rollback. */
export function rollbackReport(stack: StackRecord, checkpoint: Checkpoint, outcome: Outcome): string {
  const { mounts, rescues, missing } = outcome;
  const { createdAt, spared = [] } = checkpoint;
  const restored = restoredPart(checkpoint);
  const titlesOf = (isListed: (mount: Mount) => boolean): string => listOf(mounts.filter(isListed).map(mountTitle));
  const uncovered = listOf([...outcome.uncovered, ...uncoveredOf(checkpoint, mounts)]);
  const saved = titlesOf((mount) => spared.some((key) => key === coverOf(restored, mount)));
  const kept = titlesOf((mount) => coverOf(checkpoint, mount) !== undefined && coverOf(restored, mount) === undefined);
  const isWhole = uncovered === '' && saved === '' && kept === '' && missing.length === 0;
  const sentences = [isWhole ? `The stack is back as it was at ${createdAt}.` : `The stack is back at its version of ${createdAt}.`];
  if (missing.length > 0)
    sentences.push(`Deleted or renamed since, and not brought back: ${missing.join(', ')}. Apply the earlier files again.`);
  if (uncovered !== '') sentences.push(`Not rolled back: ${uncovered}.`);
  if (saved !== '') sentences.push(`Kept, because only the stop of its service has written to it: ${saved}.`);
  if (kept !== '')
    sentences.push(
      `Kept with all writes: ${kept}. If the update has damaged that data, run "${rollbackCommand(stack)}" before the next update.`,
    );
  if (rescues.length > 0)
    sentences.push(
      `The restored data lacks all later writes${checkpoint.gate === undefined ? ', also confirmed ones' : ''}. What was written since is in ${rescues.join(' and in ')}.`,
    );
  return sentences.join(' ');
}
