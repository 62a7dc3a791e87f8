/** Runs jobs side by side: enough of them to keep every core busy, and no more. */
import { availableParallelism, cpus } from 'node:os';

/**
 * @typedef {object} Job
 * @property {string} stage
 * @property {string[]} needs Stages whose jobs must all have ended.
 * @property {boolean} [isUrgent] Starts as soon as it can, even if no lane is free.
 * @property {() => Promise<void>} run
 */

/** This many jobs always run. Most tests wait for a daemon, a disk or a container part of the time. */
export const LANES = Math.min(availableParallelism() + 1, 8);
/** While the cores are idle, further jobs start, up to this many in all. */
const MAX_LANES = LANES + 4;
const IDLE_SHARE = 0.1;
const SAMPLE_MS = 3_000;

/**
 * @param {Job[]} jobs Of those that can start, the first one does.
 * @param {(stage: string, seconds: number) => void} stageEnded
 * @param {number} [lanesMax]
 */
export async function runInLanes(jobs, stageEnded, lanesMax = MAX_LANES) {
  const hasIdleCores = idleMeter();
  const waiting = new Set(jobs);
  /** @type {Map<Job, Promise<Job>>} */
  const running = new Map();
  /** @type {Map<string, number>} */
  const starts = new Map();
  /** @param {string} name */
  const isOver = (name) => ![...waiting, ...running.keys()].some(({ stage }) => stage === name);

  let lanes = LANES;
  while (waiting.size + running.size > 0) {
    for (const job of waiting) {
      if (!(job.isUrgent || running.size < Math.min(lanes, lanesMax)) || !job.needs.every(isOver)) continue;
      waiting.delete(job);
      if (!starts.has(job.stage)) starts.set(job.stage, Date.now());
      running.set(
        job,
        job.run().then(() => job),
      );
    }
    if (running.size === 0) throw new Error('The remaining stages need each other');
    const ended = await firstOrTimeout([...running.values()]);
    // While the cores are idle, a job that has ended is replaced at once.
    lanes = hasIdleCores() ? Math.max(LANES, running.size + (ended === undefined ? 1 : 0)) : LANES;
    if (ended === undefined) continue;
    running.delete(ended);
    if (isOver(ended.stage)) stageEnded(ended.stage, (Date.now() - (starts.get(ended.stage) ?? 0)) / 1000);
  }
}

/**
 * @param {Promise<Job>[]} jobs
 * @returns {Promise<Job | undefined>}
 */
function firstOrTimeout(jobs) {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(resolve, SAMPLE_MS, undefined);
    void Promise.race(jobs)
      .then(resolve, reject)
      .finally(() => clearTimeout(timer));
  });
}

/** @returns Whether the cores were idle for more than {@link IDLE_SHARE} of the time since the last call. */
function idleMeter() {
  const read = () => {
    const times = cpus().map((cpu) => cpu.times);
    const sum = (/** @type {number[]} */ values) => values.reduce((a, b) => a + b, 0);
    return { idle: sum(times.map(({ idle }) => idle)), all: sum(times.flatMap((time) => Object.values(time))) };
  };
  let last = read();
  return () => {
    const before = last;
    last = read();
    return last.idle - before.idle > IDLE_SHARE * (last.all - before.all);
  };
}
