/** Jest's timeouts cannot end a synchronous call, so the runner has a deadline of its own. */
import { readdirSync, readFileSync } from 'node:fs';
import { availableParallelism, loadavg } from 'node:os';
import { durationOf } from './durations.mjs';
import { commandOf, unlessGoneOrForeign } from './leftovers.mjs';

const GRACE_SECONDS = 600;
/** A slow host takes so many times longer. */
const SLOWDOWN = 3;
const OVERLOAD_FACTOR = 4;

/** The slow suites prepare emulated hosts as they go, and have no deadline. @param {import('./select.mjs').Task} task */
export const limitMsOf = (task) => (task.suite.tier === 'all' ? Infinity : (GRACE_SECONDS + SLOWDOWN * durationOf(task)) * 1000);

/**
 * On an overloaded host a job may only be starved. One that hangs outlasts the others, and the load then falls.
 * @type {(sinceMs: number, limitMs: number) => boolean}
 */
export function isOverdue(sinceMs, limitMs) {
  const [load = 0] = loadavg();
  return Date.now() - sinceMs > limitMs * (load > availableParallelism() ? OVERLOAD_FACTOR : 1);
}

/**
 * @param {string} pid
 * @returns {string[]} The process and its descendants, each with the kernel function in which it waits.
 */
export function waitingProcesses(pid) {
  /** @param {string} file */
  const read = (file) => unlessGoneOrForeign(() => readFileSync(`/proc/${file}`, 'utf8')) ?? '';
  const all = unlessGoneOrForeign(() => readdirSync('/proc')) ?? [];
  const children = all.filter((name) => /^\d+$/.test(name) && read(`${name}/status`).includes(`\nPPid:\t${pid}\n`));
  return [`${commandOf(pid).trim()} [${read(`${pid}/wchan`)}]`, ...children.flatMap(waitingProcesses)];
}
