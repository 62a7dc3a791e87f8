import { Inject, Injectable } from '@nestjs/common';
import { atOnce } from '@incus/base/at-once.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { isLaneFault } from '@incus/drivers/host/lanes/lane.js';
import { clock } from '../../core/clock.js';
import { Log } from '../../core/log.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { driverRef } from '../core/driver-ref.js';
import { Balloons } from '../guest/balloons.js';
import { SavedMemory } from '../guest/saved-state.js';
import { GuestEndService } from '../lifecycle/guest-end.service.js';
import { TransitEnds } from '../migration/memory/transit-ends.js';
import { retrying } from '../../core/retries.js';

/** How many instances are probed in parallel. A hung one takes seconds, and must not hold up the others. */
const FOUND_AT_ONCE = 32;

/** The time between two probes of an unresponsive instance. */
const PROBE_MS = 5_000;

/** Asks the drivers which guests run, because guests outlive the daemon. An unresponsive guest is probed in the background. */
@Injectable()
export class GuestDiscovery {
  private readonly timers = new Set<NodeJS.Timeout>();

  constructor(
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(GuestEndService) private readonly ends: GuestEndService,
    @Inject(SavedMemory) private readonly memory: SavedMemory,
    @Inject(Balloons) private readonly balloons: Balloons,
    @Inject(TransitEnds) private readonly transits: TransitEnds,
    @Log private readonly log: Log,
  ) {}

  stop(): void {
    for (const timer of this.timers) clearTimeout(timer);
    this.balloons.stop();
  }

  /** At the start of the daemon. Also removes saved states that the previous daemon left incomplete. */
  async findAtStartup(instances: readonly InstanceRecord[]): Promise<void> {
    await atOnce(instances, FOUND_AT_ONCE, async (instance) => {
      await this.findAgain(instance).catch((error: unknown) => {
        if (!isLaneFault(error)) throw error;
        this.log.warn({ err: error, instance: instance.name }, 'could not find out whether an instance runs; asking again');
        this.findLater(instance);
      });
      await this.memory.removeLeftover(instance).catch((error: unknown) =>
        // Its pool may be unavailable. The next start of the instance removes it as well.
        this.log.warn({ err: error, instance: instance.name }, 'could not remove an incomplete saved state'),
      );
    });
    await this.transits.adoptLeftovers();
  }

  /** Forgets what runs, and asks again. */
  async findAllAgain(instances: readonly InstanceRecord[]): Promise<void> {
    this.runtime.forgetAll();
    await atOnce(instances, FOUND_AT_ONCE, (instance) => this.findAgain(instance));
  }

  /** Records the instance as running if its driver finds it, and releases its host resources otherwise. */
  async findAgain(instance: InstanceRecord): Promise<void> {
    const driver = this.runtime.driver(instance.type);
    const spec = driverRef(instance);
    const handle = await driver.recover(spec);
    if (handle === undefined) {
      await this.ends.findMissedEnd(instance);
      return driver.release(spec);
    }
    this.runtime.started(
      instance.id,
      handle,
      instance.lastUsedAt === undefined ? clock.nowMs() : Date.parse(instance.lastUsedAt),
      undefined,
    );
    if (handle.isUnresponsive !== true) {
      this.runtime.setFrozen(instance.id, await driver.isFrozen(spec));
      return void this.balloons.check(instance);
    }
    this.log.warn({ instance: instance.name, project: instance.project }, 'instance does not respond; asking again');
    this.probeLater(instance);
  }

  /** For an instance whose disk or log is stalled. It may be running, so it stays locked until that is known. */
  private findLater(instance: InstanceRecord): void {
    const find = async (): Promise<void> => {
      await clock.sleep(PROBE_MS);
      await retrying(
        () => this.findAgain(instance),
        (error) => (isLaneFault(error) ? PROBE_MS : undefined),
      );
    };
    this.runtime
      .exclusive(instance.id, 'stop', find)
      .catch((err: unknown) => this.log.error({ err, instance: instance.name }, 'could not find out whether an instance runs'));
  }

  /** The rest of the daemon does not wait for an instance that hangs. */
  private probeLater(instance: InstanceRecord): void {
    const timer = clock.after(PROBE_MS, () => {
      this.timers.delete(timer);
      void this.probe(instance).catch((error: unknown) => {
        this.log.error({ err: error, instance: instance.name }, 'could not find out whether an instance runs; asking again');
        this.probeLater(instance);
      });
    });
    this.timers.add(timer);
  }

  private async probe(instance: InstanceRecord): Promise<void> {
    const isAwaited = (): boolean => this.runtime.handle(instance.id)?.isUnresponsive === true;
    if (!isAwaited()) return;
    const driver = this.runtime.driver(instance.type);
    const handle = await driver.recover(driverRef(instance));
    // A request has stopped it during the probe, and that request cleans up.
    if (!isAwaited()) return;
    if (handle === undefined) return this.ends.onStopped(instance.id, 'stop');
    if (handle.isUnresponsive === true) return this.probeLater(instance);
    const isFrozen = await driver.isFrozen(driverRef(instance));
    if (!isAwaited()) return;
    this.runtime.started(instance.id, handle, this.runtime.startedAtMs(instance.id) ?? clock.nowMs(), undefined);
    this.runtime.setFrozen(instance.id, isFrozen);
    this.log.info({ instance: instance.name, project: instance.project }, 'instance responds again');
  }
}
