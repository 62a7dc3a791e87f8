import { setTimeout as setTimer } from 'node:timers';
import { isKilled } from './mortal-spawn.js';

/** Replaces the global. A time limit must not wake a killed driver, which would then undo its step in its successor's pool. */
export function setTimeout<Args extends unknown[]>(callback: (...args: Args) => void, ms?: number, ...args: Args): NodeJS.Timeout {
  return setTimer(() => isKilled() || callback(...args), ms);
}
