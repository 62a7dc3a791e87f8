import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { Fault } from '@incus/base/fault.js';
import { inspectProcess, isRunning, type ProcessIdentity, signalProcess, startDetached } from '../../host/kernel/detached.js';
import { existsSync, rmSync, writeFileSync } from '../../host/lanes/blocking.js';
import { removeDeputyOrders } from './deputy-orders.js';
import { type Lease, memberContent, readLease, writeLease } from './lease-file.js';
import { memberPath } from './member-files.js';

const GUARD_WAIT_MS = 10_000;
const GUARD_LOOK_MS = 10;
/** A fence outlives upgrades. Raise this to have the daemon replace it. */
const GENERATION = '2';

/**
 * How long this member may run instances that other members can take over (`InstanceSpec.leaseEpoch`). The lease is a file that
 * `incus-sidecar fence` watches. When it expires, that program freezes or kills those instances, even if the daemon hangs or has died.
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
    writeLease(this.runDir, untilNs, epoch);
  }

  /** Makes a lease longer only while it is held, so no instance can have been taken. */
  prolong(untilNs: bigint): void {
    const { current } = this;
    if (current?.state === 'held' && untilNs > current.untilNs) this.extend(untilNs, current.epoch);
  }

  /** Puts an instance that may be running under the lease, as a start does. @param epoch Undefined: takes it out. */
  cover(key: string, epoch: string | undefined): void {
    // With the slash: a stopped instance may have the name of one of the fence's files.
    if (!existsSync(join(this.runDir, key, '/'))) return;
    const path = join(this.runDir, key, 'leased');
    if (epoch === undefined) rmSync(path, { force: true });
    else if (!existsSync(path)) writeFileSync(path, epoch);
  }

  /** Turns fencing off on this member. The fence process exits by itself. */
  end(): void {
    removeDeputyOrders(this.runDir);
    rmSync(memberPath(this.runDir, 'lease'), { force: true });
  }

  /** Undefined if there is no lease. */
  get current(): Lease | undefined {
    return readLease(this.runDir);
  }

  /** Starts the fence process unless it runs. There must be a lease. @throws Fault if it does not start */
  async guard(): Promise<void> {
    const found = this.findFence();
    if (found !== undefined) {
      if (inspectProcess(found.pid)?.argv.at(-1) === GENERATION) return;
      // On SIGTERM, a fence that holds the watchdog would kill its guests.
      signalProcess(found, 'SIGKILL');
      await untilOrFail(() => !isRunning(found), 'The fence process of an older release does not end');
    }
    await startDetached([this.sidecarPath, 'fence', this.runDir, GENERATION], join(this.runDir, 'fence.log'), { isEssential: true });
    await untilOrFail(() => this.findFence() !== undefined, 'The program that ends instances of a lost member does not run');
  }

  private findFence(): ProcessIdentity | undefined {
    const match = /^(\d+) (\d+)\n$/.exec(memberContent(this.runDir, 'fence') ?? '');
    const fence = match === null ? undefined : { pid: Number(match[1]), startTicks: match[2] ?? '' };
    return fence !== undefined && isRunning(fence) ? fence : undefined;
  }
}

async function untilOrFail(holds: () => boolean, failure: string): Promise<void> {
  for (const deadline = performance.now() + GUARD_WAIT_MS; !holds(); await pause(GUARD_LOOK_MS))
    if (performance.now() > deadline) throw new Fault('internal', failure);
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
