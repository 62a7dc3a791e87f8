import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { Fault } from '@incus/base/fault.js';
import { isRunning, startDetached } from '../../host/kernel/detached.js';
import { bootId } from '../../host/kernel/boot.js';
import { existsSync, readFileSync, renameSync, rmSync, writeFileSync } from '../../host/lanes/blocking.js';

const GUARD_WAIT_MS = 10_000;
const GUARD_LOOK_MS = 10;

interface Lease {
  readonly state: 'held' | 'expired';
  readonly epoch: string;
}

/**
 * How long this member may run instances that other members can take over (`InstanceSpec.leaseEpoch`). The lease is a file that
 * `incus-sidecar fence` watches. When it expires, that program kills those instances, even if the daemon hangs or has died.
 */
export class MemberLease {
  constructor(
    private readonly runDir: string,
    private readonly sidecarPath: string,
  ) {}

  /**
   * @param untilNs On the clock of `process.hrtime`. Replaces the previous expiry, even a later one.
   * @param epoch Starts that began under a different epoch are refused from now on.
   */
  extend(untilNs: bigint, epoch: string): void {
    const path = join(this.runDir, 'lease');
    writeFileSync(`${path}.new`, `${untilNs} ${bootId()} ${epoch}\n`, { mode: 0o600 });
    renameSync(`${path}.new`, path);
  }

  /** Puts an instance that may be running under the lease, as a start does. @param epoch Undefined: takes it out. */
  cover(key: string, epoch: string | undefined): void {
    const path = join(this.runDir, key, 'leased');
    if (epoch === undefined) rmSync(path, { force: true });
    else if (existsSync(join(this.runDir, key)) && !existsSync(path)) writeFileSync(path, epoch);
  }

  /** Turns fencing off on this member. The fence process exits by itself. */
  end(): void {
    rmSync(join(this.runDir, 'lease'), { force: true });
  }

  /** Undefined if there is no lease. */
  get current(): Lease | undefined {
    return readLease(this.runDir);
  }

  /** Starts the fence process unless it runs. There must be a lease. @throws Fault if it does not start */
  async guard(): Promise<void> {
    if (this.isGuarded()) return;
    await startDetached([this.sidecarPath, 'fence', this.runDir], join(this.runDir, 'fence.log'), { isEssential: true });
    for (const deadline = performance.now() + GUARD_WAIT_MS; !this.isGuarded(); await pause(GUARD_LOOK_MS))
      if (performance.now() > deadline) throw new Fault('internal', 'The program that ends instances of a lost member does not run');
  }

  private isGuarded(): boolean {
    const match = /^(\d+) (\d+)\n$/.exec(contentOf(join(this.runDir, 'fence')) ?? '');
    return match !== null && isRunning({ pid: Number(match[1]), startTicks: match[2] ?? '' });
  }
}

/** @throws Fault `unavailable` unless the lease is valid and has this epoch */
export function requireLease(runDir: string, epoch: string): void {
  const lease = readLease(runDir);
  if (lease !== undefined && (lease.state === 'expired' || lease.epoch !== epoch))
    throw new Fault('unavailable', 'This member has not heard from its cluster for so long that others may start its instances');
}

/** For a guest that has ended. On a stalled disk the fence kills it before its mark is written. */
export const wasFenced = (runDir: string, key: string): boolean =>
  existsSync(join(runDir, key, 'fenced')) || (existsSync(join(runDir, key, 'leased')) && hasExpired(runDir));

/** An unreadable lease has expired, as for the fence. */
function hasExpired(runDir: string): boolean {
  try {
    return readLease(runDir)?.state === 'expired';
  } catch {
    return true;
  }
}

function readLease(runDir: string): Lease | undefined {
  const text = contentOf(join(runDir, 'lease'));
  if (text === undefined) return undefined;
  const [untilNs = '', boot = '', epoch = ''] = text.trim().split(' ');
  return { state: boot === bootId() && process.hrtime.bigint() < BigInt(untilNs) ? 'held' : 'expired', epoch };
}

export function contentOf(path: string): string | undefined {
  try {
    return readFileSync(path, 'utf8');
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw error;
  }
}
