import type { Action } from './script.js';

type Script = readonly Action[];

/** Removes ever smaller parts of a script, and then disturbances and parallel commands, as long as it still fails. */
export async function shrink(script: Script, fails: (shorter: Script) => Promise<boolean>): Promise<Script> {
  let best = script;
  const attempt = async (shorter: Script): Promise<void> => {
    if (await fails(shorter)) best = shorter;
  };
  for (let size = Math.ceil(best.length / 2); size >= 1; size = Math.floor(size / 2))
    // From the end, because a command may need those before it.
    for (let end = best.length; end > 0; end -= size) await attempt([...best.slice(0, Math.max(0, end - size)), ...best.slice(end)]);
  for (let at = best.length - 1; at >= 0; at--) {
    const { commands = [], disturbance } = best[at] ?? {};
    if (commands.length > 1 || disturbance !== undefined)
      await attempt([...best.slice(0, at), ...commands.map((command) => ({ commands: [command] })), ...best.slice(at + 1)]);
  }
  return best;
}
