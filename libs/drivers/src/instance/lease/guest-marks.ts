import { join } from 'node:path';
import { inspectProcess, signalProcess } from '../../host/kernel/detached.js';
import { existsSync, readdirSync, rmSync, writeFileSync } from '../../host/lanes/blocking.js';
import type { FreezeOptions } from '../driver.js';
import { readRunRecord } from '../run-record.js';
import { contentOf, nsOf, readLease, replaceContent } from './lease-file.js';

/** A start removes those of the previous run. */
export const FENCE_MARKS = ['fenced', 'freezable', 'frozen'];

/** The fence looks at the lease every 50 ms. */
const NOTICED_MS = 250;

/** The files that tell the fence what to do with one guest. `native/fence/fence.c` describes them. */
export class GuestMarks {
  constructor(
    private readonly runDir: string,
    readonly key: string,
  ) {}

  static all(runDir: string): GuestMarks[] {
    return readdirSync(runDir).map((key) => new GuestMarks(runDir, key));
  }

  get isLeased(): boolean {
    return this.has('leased');
  }

  /** The ID of its instance. Undefined if the fence kills the guest instead of freezing it. */
  get freezableId(): number | undefined {
    const text = contentOf(this.pathOf('freezable'));
    return text ? Number(text) : undefined;
  }

  /** The fence has frozen it, and thaws it when the lease returns. */
  get isHeldByFence(): boolean {
    if (this.freezableId === undefined || !this.isLeased) return false;
    const lease = readLease(this.runDir);
    return lease !== undefined && process.hrtime.bigint() > lease.untilNs + nsOf(NOTICED_MS);
  }

  /** For a frozen container: whether the daemon did not ask for that. */
  get isFrozenOnlyByFence(): boolean {
    return this.has('freezable') && !this.has('frozen');
  }

  setFreezable(id: number | undefined): void {
    if (id === this.freezableId) return;
    // An empty file stays, because the fence may still have to thaw the guest.
    replaceContent(this.pathOf('freezable'), String(id ?? ''));
  }

  /** Call before the daemon freezes a container, so that the fence does not thaw it. */
  keepFrozen({ isBrief = false }: FreezeOptions): void {
    writeFileSync(this.pathOf('frozen'), isBrief ? `${process.pid} ${inspectProcess(process.pid)?.startTicks}` : '');
  }

  allowThaw(): void {
    rmSync(this.pathOf('frozen'), { force: true });
  }

  /** Kills a guest that the fence has frozen. It never runs again, even if it takes long to end. */
  async condemn(): Promise<void> {
    writeFileSync(this.pathOf('fenced'), '');
    const record = await readRunRecord(this.runDir, this.key);
    if (record !== undefined) signalProcess(record.init, 'SIGKILL');
  }

  private has(name: string): boolean {
    return existsSync(this.pathOf(name));
  }

  private pathOf(name: string): string {
    return join(this.runDir, this.key, name);
  }
}
