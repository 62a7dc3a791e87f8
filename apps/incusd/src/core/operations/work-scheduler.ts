import { Fault } from '@incus/base/fault.js';
import type { Caller } from '../access/caller.js';
import { clock } from '../clock.js';
import { type Disk, onStall, stallOf } from '../stalls.js';
import { hasShare, SLOW_WORK, type WorkKind, type WorkLimits } from './slow-work.js';

export interface WorkOrder {
  /** Whose share it uses: a project, or {@link clientOf} a request that no project has authorized. */
  readonly owner: string;
  /** Ends the wait. */
  readonly signal?: AbortSignal | undefined;
  /** What the task needs. If one is stalled, the task is refused, or gives up its slot if it has begun. */
  readonly disks?: readonly Disk[];
  /** It goes before its owner's other tasks. */
  readonly isUrgent?: boolean;
  /** A queue of its own, whose number of slots an administrator has set. One owner may use them all. */
  readonly queue?: { readonly key: number; readonly slots: () => number };
}

/** No project has such a name. */
export const clientOf = ({ requestor }: Pick<Caller, 'requestor'>): string => `${requestor.protocol}/${requestor.username}`;

interface Task {
  readonly isUrgent: boolean;
  readonly start: () => void;
}

interface Share {
  readonly waiting: Task[];
  running: number;
  /** Higher is more recent. */
  lastStart: number;
}

class Queue {
  readonly shares = new Map<string, Share>();
  private running = 0;
  private starts = 0;

  constructor(private readonly hasRoom: (own: number, running: number) => boolean) {}

  shareOf(owner: string): Share {
    const share = this.shares.get(owner) ?? { waiting: [], running: 0, lastStart: 0 };
    this.shares.set(owner, share);
    return share;
  }

  /** @returns False if the task has to wait. */
  tryTake(share: Share): boolean {
    if (!this.hasRoom(share.running, this.running)) return false;
    share.running++;
    share.lastStart = ++this.starts;
    this.running++;
    return true;
  }

  release(share: Share): void {
    share.running--;
    this.running--;
    this.advance();
  }

  /** The owner that runs least goes first, and of equals the one that has waited longest for a start. */
  advance(): void {
    for (;;) {
      const [next] = [...this.shares.values()]
        .filter(({ waiting }) => waiting.length > 0)
        .sort((a, b) => a.running - b.running || a.lastStart - b.lastStart);
      if (next === undefined || !this.tryTake(next)) break;
      next.waiting.shift()?.start();
    }
    for (const [owner, { running, waiting }] of this.shares) if (running + waiting.length === 0) this.shares.delete(owner);
  }
}

/** Shares this server's slow work among projects. See docs/decisions/0075-one-scheduler-for-slow-work.md. */
export class WorkScheduler {
  private readonly queues = new Map<string, Queue>();
  private readonly waits = new Set<(reason: Error) => void>();

  /** Begins `work` at once if a slot is free. @throws Fault `too-many`; `unavailable` after too long a wait; the reason of the signal */
  async run<T>(kind: WorkKind, order: WorkOrder, work: () => Promise<T>): Promise<T> {
    order.signal?.throwIfAborted();
    const limits: WorkLimits = SLOW_WORK[kind];
    const queue = this.queueOf(kind, order);
    const share = queue.shareOf(order.owner);
    if (share.waiting.length > 0 || !queue.tryTake(share)) await waitForSlot(queue, share, order, limits, this.waits);
    let isHeld = true;
    const release = (): void => {
      if (isHeld) queue.release(share);
      isHeld = false;
    };
    const timer = limits.heldMs === undefined ? undefined : clock.after(limits.heldMs, release);
    const { disks = [] } = order;
    const unwatch = onStall(disks, release);
    try {
      const stall = stallOf(disks);
      if (stall !== undefined) throw stall;
      return await work();
    } finally {
      unwatch();
      clearTimeout(timer);
      release();
    }
  }

  /** For a daemon that stops: the tasks whose wait has a deadline fail now, instead of beginning and being cut off. */
  endWaits(): void {
    for (const leave of this.waits) leave(new Fault('unavailable', 'The daemon is shutting down. Try again'));
  }

  /** The number of an owner's tasks that wait for a slot. */
  waiting(kind: WorkKind, order: Pick<WorkOrder, 'owner' | 'queue'>): number {
    return this.queueOf(kind, order).shares.get(order.owner)?.waiting.length ?? 0;
  }

  private queueOf(kind: WorkKind, { queue: own }: Pick<WorkOrder, 'queue'>): Queue {
    const key = `${kind} ${own?.key ?? ''}`;
    const queue =
      this.queues.get(key) ??
      new Queue((held, running) => (own === undefined ? hasShare(held, running, SLOW_WORK[kind].slots) : running < own.slots()));
    this.queues.set(key, queue);
    return queue;
  }
}

function waitForSlot(
  queue: Queue,
  { waiting }: Share,
  { signal, isUrgent = false }: WorkOrder,
  limits: WorkLimits,
  waits: Set<(reason: Error) => void>,
): Promise<void> {
  const { plural, waitingMax = Infinity, waitMs } = limits;
  if (waiting.length >= waitingMax) throw new Fault('too-many', `${waitingMax} of your ${plural} are waiting already. Try again later`);
  return new Promise((resolve, reject) => {
    const end = (): void => {
      clearTimeout(timer);
      waits.delete(leave);
      signal?.removeEventListener('abort', abort);
    };
    const leave = (reason: Error): void => {
      end();
      waiting.splice(waiting.indexOf(task), 1);
      queue.advance();
      reject(reason);
    };
    const abort = (): void => leave(signal?.reason as Error);
    const late = (ms: number): Fault =>
      new Fault('unavailable', `The request has waited ${ms / 60_000} min for other ${plural}. Try again later`);
    const timer = waitMs === undefined ? undefined : clock.after(waitMs, () => leave(late(waitMs)));
    const start = (): void => {
      end();
      resolve();
    };
    const task = { isUrgent, start };
    if (waitMs !== undefined) waits.add(leave);
    signal?.addEventListener('abort', abort, { once: true });
    waiting.splice(isUrgent ? waiting.findLastIndex((one) => one.isUrgent) + 1 : waiting.length, 0, task);
    // The number of slots may have been raised.
    queue.advance();
  });
}
