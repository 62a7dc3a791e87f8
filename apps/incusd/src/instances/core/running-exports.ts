import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { NbdLock } from '../../core/changes/nbd-lock.js';

/**
 * The exports that are reading the files of instances. An export can take hours, so it does not hold the instance's lock. A change of
 * those files treats it like a backup: it waits briefly, and then is refused or interrupts the export.
 */
export class RunningExports {
  private readonly readers = new Map<NbdLock, number>();

  /** Call it while holding the instance's lock. `pack` continues after that is released. */
  async run({ id, name }: InstanceRecord, signal: AbortSignal, pack: (signal: AbortSignal) => Promise<void>): Promise<void> {
    const interruption = new AbortController();
    const lock = new NbdLock(`Instance "${name}"`, { name: 'export', interrupt: (reason) => interruption.abort(reason) });
    this.readers.set(lock, id);
    try {
      await pack(AbortSignal.any([signal, interruption.signal]));
    } catch (error) {
      throw interruption.signal.aborted ? interruption.signal.reason : error;
    } finally {
      this.readers.delete(lock);
      lock.release();
    }
  }

  /** @param urgent See {@link NbdLock.requireReleased}. @throws Fault `conflict` */
  async requireEnded(id: number, urgent?: string): Promise<void> {
    for (const [lock, instanceId] of this.readers) if (instanceId === id) await lock.requireReleased(urgent);
  }
}
