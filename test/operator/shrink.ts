/** Removes ever smaller parts of a script, as long as it still fails. */
export async function shrink<T>(script: readonly T[], fails: (shorter: readonly T[]) => Promise<boolean>): Promise<readonly T[]> {
  let best = script;
  for (let size = Math.ceil(best.length / 2); size >= 1; size = Math.floor(size / 2))
    // From the end, because a command may need those before it.
    for (let end = best.length; end > 0; end -= size) {
      const shorter = [...best.slice(0, Math.max(0, end - size)), ...best.slice(end)];
      if (await fails(shorter)) best = shorter;
    }
  return best;
}
