import { host } from './host.js';

interface Timer {
  readonly atMs: number;
  readonly work: () => void;
}

const timers = new Map<number, Timer>();
let lastTimer = 0;
/** By descriptor; `~fd` waits for room to write. */
const waiting = new Map<number, () => void>();
const signalListeners = new Map<number, Set<() => void>>();

export function setTimer(work: () => void, ms = 0): number {
  timers.set(++lastTimer, { atMs: host.now() + ms, work });
  return lastTimer;
}
export const clearTimer = (timer: number | undefined): void => void timers.delete(timer ?? 0);

/** The only signal to abort that there is: `AbortSignal.timeout`. */
export interface Deadline {
  readonly untilMs: number;
}

/** Resolves when the connection has something to read, also its end. @throws Error after the deadline */
export const readable = (fd: number, deadline?: Deadline): Promise<void> =>
  new Promise((resolve, reject) => {
    const late = (): void => {
      waiting.delete(fd);
      reject(new Error('The operation was aborted due to timeout'));
    };
    const timer = deadline === undefined ? undefined : setTimer(late, deadline.untilMs - host.now());
    waiting.set(fd, () => {
      clearTimer(timer);
      resolve();
    });
  });
export const writable = (fd: number): Promise<void> => new Promise((resolve) => waiting.set(~fd, resolve));
/** Call before a descriptor is closed. */
export function forget(fd: number): void {
  waiting.delete(fd);
  waiting.delete(~fd);
}

export function onSignal(number: number, listener: () => void): void {
  signalListeners.set(number, (signalListeners.get(number) ?? new Set()).add(listener));
  host.catchSignal(number, true);
}
export function offSignal(number: number, listener: () => void): void {
  const listeners = signalListeners.get(number);
  listeners?.delete(listener);
  if (listeners?.size === 0) host.catchSignal(number, false);
}

/** Called by `quick.c` whenever all promises have settled as far as they can. */
export function turn(): void {
  if (waiting.size === 0 && timers.size === 0) throw new Error('The command stopped before it finished');
  const nextMs = Math.min(...[...timers.values()].map(({ atMs }) => atMs)) - host.now();
  const ready = host.poll([...waiting.keys()], wholeMs(nextMs));
  for (const fd of ready) {
    const resolve = waiting.get(fd);
    waiting.delete(fd);
    resolve?.();
  }
  const caught = host.caught();
  for (const [number, listeners] of signalListeners) if ((caught & (1 << number)) !== 0) for (const listener of listeners) listener();
  const nowMs = host.now();
  for (const [id, { atMs, work }] of timers)
    if (atMs <= nowMs) {
      timers.delete(id);
      work();
    }
}

const wholeMs = (ms: number): number => (ms === Infinity ? -1 : Math.max(0, Math.ceil(ms)));
