import { type Disk, untilStalled } from '../../core/stalls.js';

type Volume = Disk & { readonly id: number };

/** Makes starts and attachments wait while a custom volume is read at one instant. */
export class NewWriters {
  private readonly readings = new Map<number, { readonly ended: Promise<unknown>; readonly disks: readonly Disk[] }>();
  private readonly queued = new Set<string>();

  /** Call it while holding the volume's lock. @param targets What else `work` can stall on. */
  async keptOut<T>(volume: Volume, targets: readonly Disk[], work: () => Promise<T>): Promise<T> {
    const running = work();
    this.readings.set(volume.id, { ended: Promise.allSettled([running]), disks: [volume, ...targets] });
    try {
      return await running;
    } finally {
      this.readings.delete(volume.id);
    }
  }

  /** @throws Fault `unavailable` if the reading stalls */
  async admit(volume: Volume): Promise<void> {
    const reading = this.readings.get(volume.id);
    if (reading !== undefined) await untilStalled(reading.disks, reading.ended);
  }

  /** Records that a start waits for the volume's lock, so that a snapshot does not wait for that start. */
  async whileQueued(volume: Volume, instanceId: number, work: () => Promise<void>): Promise<void> {
    const key = `${volume.id}/${instanceId}`;
    this.queued.add(key);
    await work().finally(() => this.queued.delete(key));
  }

  isQueued(volume: Volume, instanceId: number): boolean {
    return this.queued.has(`${volume.id}/${instanceId}`);
  }
}
