import { AsyncLocalStorage } from 'node:async_hooks';
import { Fault } from '@incus/base/fault.js';
import { Locks, type LockWait } from '@incus/base/locks.js';
import { hasDeadline } from './lock-wait.js';

/** Locks of one kind are taken in the order of their keys. */
const LOCK_ORDER = ['instance exports', 'instance', 'volume exports', 'volume', 'bucket', 'instance name'] as const;

type LockKind = (typeof LOCK_ORDER)[number];

interface HeldLock {
  readonly kind: LockKind;
  readonly key: string | number;
  /** Background work keeps its asynchronous context after the lock was released. */
  isReleased: boolean;
}

/** Only tests set it: an asynchronous context slows down every promise of the process. */
const isChecked = process.env['INCUS_TEST_LOCK_ORDER'] === '1';
const held = new AsyncLocalStorage<readonly HeldLock[]>();
let heldCount = 0;

async function holding<T>(lock: HeldLock, outer: readonly HeldLock[], work: () => Promise<T>): Promise<T> {
  heldCount++;
  try {
    return await held.run([...outer, lock], work);
  } finally {
    lock.isReleased = true;
    if (--heldCount === 0) held.disable();
  }
}

const comesBefore = (a: HeldLock, b: HeldLock): boolean =>
  a.kind === b.kind ? a.key < b.key : LOCK_ORDER.indexOf(a.kind) < LOCK_ORDER.indexOf(b.kind);

/** Locks with a place in {@link LOCK_ORDER}. In tests, a wait without a deadline fails if it breaks that order, even if the lock is free. */
export class OrderedLocks<Key extends string | number = string> extends Locks<Key> {
  constructor(private readonly kind: LockKind) {
    super();
  }

  override run<T>(key: Key, work: () => Promise<T>, wait?: LockWait): Promise<T> {
    if (!isChecked) return super.run(key, work, wait);
    const lock: HeldLock = { kind: this.kind, key, isReleased: false };
    const outer = (held.getStore() ?? []).filter(({ isReleased }) => !isReleased);
    const later = hasDeadline(wait) ? undefined : outer.find((one) => comesBefore(lock, one));
    if (later !== undefined) {
      const message = `Internal error: the lock of ${lock.kind} "${key}" is taken without a deadline after that of ${later.kind} "${later.key}"`;
      return Promise.reject(new Fault('internal', message));
    }
    return super.run(key, () => holding(lock, outer, work), wait);
  }
}
