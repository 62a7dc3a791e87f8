import type { ApplyChange, ApplyObject } from '@incus/api/server/apply.js';

const BATCH_MAX = 8;

/**
 * Groups the changes of a stack into those that can be made side by side: new services that do not depend on each other.
 * @param isClustered The first service then goes alone, since the others follow it to its member.
 */
export function batchesOf(changes: readonly ApplyChange[], objects: readonly ApplyObject[], isClustered: boolean): ApplyChange[][] {
  // The order of other changes may matter for ports and limits.
  if (changes.some(({ action }) => action !== 'create')) return changes.map((change) => [change]);
  const batches = changes.flatMap((change) => (change.kind === 'instance' ? [] : [[change]]));
  let waiting = changes.filter(({ kind }) => kind === 'instance');
  const isFree = ({ name }: ApplyChange): boolean =>
    !objects.some((one) => one.kind === 'instance' && one.name === name && waiting.some((other) => one.depends_on.includes(other.name)));
  for (let size = isClustered ? 1 : BATCH_MAX; waiting.length > 0; size = BATCH_MAX) {
    // A plan has each service after those that it needs.
    const batch = waiting.filter((change, at) => at === 0 || isFree(change)).slice(0, size);
    batches.push(batch);
    waiting = waiting.filter((change) => !batch.includes(change));
  }
  return batches;
}
