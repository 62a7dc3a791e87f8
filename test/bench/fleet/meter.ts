/** Measures members from outside, by the kernel's counters. */
import { readFileSync } from 'node:fs';
import { setTimeout as pause } from 'node:timers/promises';
import { type Member, PATIENCE_MS } from './member.js';

const LOOK_MS = 250;
/** A member that uses less between two looks is at rest. */
const REST_MS = 5;
const PING_MS = 20;
/** What the pings between two looks may cost. */
const PINGS_MS = 20;

/** Milliseconds that the main thread has run, and that it has waited for a CPU. */
function schedule({ daemon: { pid } }: Member): { readonly ranMs: number; readonly waitedMs: number } {
  const [ran, waited] = readFileSync(`/proc/${pid}/task/${pid}/schedstat`, 'utf8').split(' ');
  return { ranMs: Number(ran) / 1e6, waitedMs: Number(waited) / 1e6 };
}

export const mainThreadMs = (member: Member): number => schedule(member).ranMs;

/** @param field `VmRSS` for now, `VmHWM` for the peak. */
export function memoryMiB({ daemon }: Member, field: 'VmRSS' | 'VmHWM'): number {
  return Number(new RegExp(`${field}:\\s+(\\d+)`).exec(readFileSync(`/proc/${daemon.pid}/status`, 'utf8'))?.[1]) / 1024;
}

/** Of all members together, which share the loopback interface. */
export const sentBytes = (): number => Number(/lo:\s*(\d+)/.exec(readFileSync('/proc/self/net/dev', 'utf8'))?.[1]);

/** Waits until the work that a request has left behind is done. @param isPinged By {@link longestBlockDuring}, which costs CPU time. */
export async function untilAtRest(members: readonly Member[], isPinged = false): Promise<void> {
  const restMs = REST_MS * Math.sqrt(members.length) + (isPinged ? PINGS_MS : 0);
  const deadline = performance.now() + PATIENCE_MS;
  for (let quiet = 0; quiet < 2;) {
    if (performance.now() > deadline) throw new Error('The members did not come to rest');
    const starts = members.map((member) => ({ member, before: schedule(member) }));
    await pause(LOOK_MS);
    const isQuiet = starts.every(({ member, before }) => {
      const now = schedule(member);
      return now.ranMs - before.ranMs < restMs && now.waitedMs - before.waitedMs < LOOK_MS / 2;
    });
    quiet = isQuiet ? quiet + 1 : 0;
  }
}

/** @returns The CPU time of each main thread during the work. */
export async function cpuDuring(members: readonly Member[], work: () => Promise<unknown>): Promise<number[]> {
  const starts = members.map((member) => ({ member, before: mainThreadMs(member) }));
  await work();
  return starts.map(({ member, before }) => mainThreadMs(member) - before);
}

/** @returns The most CPU time that a main thread has used while one small request waited. The requests cost CPU time themselves. */
export async function longestBlockDuring(members: readonly Member[], work: () => Promise<unknown>): Promise<number> {
  const ended = new AbortController();
  let longest = 0;
  const watch = async (member: Member): Promise<void> => {
    let before = mainThreadMs(member);
    while (!ended.signal.aborted) {
      await member.request('GET', '/');
      longest = Math.max(longest, mainThreadMs(member) - before);
      await pause(PING_MS);
      before = mainThreadMs(member);
    }
  };
  await Promise.all([work().finally(() => ended.abort()), ...members.map(watch)]);
  return longest;
}
