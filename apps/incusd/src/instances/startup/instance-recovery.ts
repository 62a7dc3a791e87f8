import { readdir, rm } from 'node:fs/promises';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import { atOnce } from '@incus/base/at-once.js';
import { messageOf } from '@incus/base/fault.js';
import { isTrue } from '@incus/api/values/go-text.js';
import type { NotedIntent } from '@incus/db/local/local-store.js';
import { type InstanceRecord, listInstancesOfMember, patchInstanceConfig } from '@incus/db/repositories/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { type ThisMember, ThisMemberOf } from '../../member/this-member.js';
import { INSTANCE_TYPES } from '@incus/drivers/instance/instance-types.js';
import { DriverFactsService } from '../../drivers/driver-facts.service.js';
import { Settings } from '../../config/settings.js';
import { Log } from '../../log.js';
import { StoreOf } from '../../store.port.js';
import { IntentLog } from '../../volumes/intent-log.js';
import { WarningsService } from '../../warnings/warnings.service.js';
import { DeviceMonitor } from '../update/device-monitor.js';
import { GuestEndService } from '../lifecycle/guest-end.service.js';
import { MaintenancePower } from '../lifecycle/maintenance-power.service.js';
import { PowerTurns } from '../lifecycle/power-turns.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { MoveSettlement } from '../intents/move-settlement.js';
import { SavedMemory } from '../guest/saved-state.js';
import { isOfInstance, SnapshotRecovery } from '../intents/snapshot-recovery.js';
import { driverRef } from '../core/driver-ref.js';
import { StartScriptlet } from '../lifecycle/start-scriptlet.js';
import { READY_KEY } from '../spec/volatile-keys.js';
import type { DriverEvents } from '@incus/drivers/instance/driver.js';
import { Balloons } from '../guest/balloons.js';
import { GuestProblems } from '../guest/guest-problems.js';
import { LostDisksService } from '../guest/lost-disks.service.js';

/** A start mostly waits for other programs. */
const STARTS_AT_ONCE = Math.max(4, 2 * availableParallelism());

/** How many are looked for side by side. One that hangs takes seconds, and would hold up all others. */
const FOUND_AT_ONCE = 32;

/** Between two questions to an instance that does not respond, in milliseconds. */
const ASK_AGAIN_MS = 5_000;

/** What a start of the daemon does about instances: clean up, find again, start those that should run. */
@Injectable()
export class InstanceRecovery {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(IntentLog) private readonly intents: IntentLog,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(MaintenancePower) private readonly power: MaintenancePower,
    @Inject(GuestEndService) private readonly ends: GuestEndService,
    @Inject(PowerTurns) private readonly turns: PowerTurns,
    @Inject(SnapshotRecovery) private readonly interrupted: SnapshotRecovery,
    @Inject(SavedMemory) private readonly memory: SavedMemory,
    @Inject(MoveSettlement) private readonly moves: MoveSettlement,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Settings private readonly settings: Settings,
    @Inject(WarningsService) private readonly warnings: WarningsService,
    @Inject(DriverFactsService) private readonly driverFacts: DriverFactsService,
    @Inject(DeviceMonitor) private readonly devices: DeviceMonitor,
    @Inject(StartScriptlet) private readonly scriptlet: StartScriptlet,
    @Inject(GuestProblems) private readonly problems: GuestProblems,
    @Inject(LostDisksService) private readonly lostDisks: LostDisksService,
    @Inject(Balloons) private readonly balloons: Balloons,
    @Log private readonly log: Log,
  ) {}

  private settlingMoves: Promise<void> = Promise.resolve();
  private readonly timers = new Set<NodeJS.Timeout>();

  async start(): Promise<void> {
    const events: DriverEvents = {
      stopped: (instance, target) => this.ends.onStopped(instance.id, target),
      failing: (instance, isFailing) => this.turns.onFailing(instance.id, isFailing),
      problem: (instance, problem) => this.problems.follow(instance.id, problem),
      diskLost: (instance, loss, concerns) => this.lostDisks.follow(instance.id, loss, concerns),
      atStage: this.scriptlet.atStage,
    };
    for (const driver of this.runtime.allDrivers) await driver.open(events);
    // A link is made aside and renamed into place; a crash in between leaves it there. No instance's name has a dot.
    for (const name of await readdir(this.settings.paths.containers)) {
      if (name.endsWith('.new')) await rm(join(this.settings.paths.containers, name), { force: true });
    }
    // What was frozen can be let go only when it is known what runs.
    const isMove = (noted: NotedIntent): boolean => noted.kind === 'departure' || noted.kind === 'arrival';
    const wasFrozen = (noted: NotedIntent): boolean => noted.kind === 'freeze';
    await this.intents.recover(
      (noted) => isOfInstance(noted) && !wasFrozen(noted) && !isMove(noted),
      (noted) => this.interrupted.settle(noted),
    );
    await atOnce(this.own(), FOUND_AT_ONCE, async (instance) => {
      await this.findAgain(instance);
      await this.memory.removeLeftover(instance).catch((error: unknown) =>
        // Its pool may be out of reach. The next start of the instance removes it as well.
        this.log.warn({ err: error, instance: instance.name }, 'could not remove memory that was not saved completely'),
      );
    });
    await this.forgetReadiness();
    await this.intents.recover(wasFrozen, (noted) => this.interrupted.thaw(noted));
    // The cluster decides about those, which may take until enough of it is back.
    this.devices.start();
    this.settlingMoves = this.moves.settleNoted();
  }

  /** Stops everything that runs, for a shutdown of the host: lower `boot.stop.priority` last, equals side by side. */
  async stopAll(): Promise<void> {
    const running = this.own().filter((instance) => this.runtime.isRunning(instance.id));
    const order = [...new Set(running.map(stopPriority))].sort((a, b) => b - a);
    for (const priorityNow of order) {
      const group = running.filter((instance) => stopPriority(instance) === priorityNow);
      const results = await Promise.allSettled(group.map((instance) => this.power.stopForHost(instance)));
      for (const result of results)
        if (result.status === 'rejected') this.log.error({ err: result.reason as unknown }, 'could not stop an instance');
    }
  }

  async stop(): Promise<void> {
    this.moves.stop();
    for (const timer of this.timers) clearTimeout(timer);
    this.devices.stop();
    this.problems.stop();
    this.balloons.stop();
    for (const driver of this.runtime.allDrivers) await driver.close();
  }

  /**
   * Starts what should run: `boot.autostart` says so, or it says nothing and the instance ran when the host went down.
   * Higher priority first, equals side by side; runs in the background of a daemon that is already serving.
   */
  async autostart(stopping: AbortSignal): Promise<void> {
    await this.warnOfObstacles();
    if (this.thisMember.isEvacuated) return;
    await this.settlingMoves;
    const waiting = this.own().filter((instance) => !this.runtime.isRunning(instance.id) && wantsAutostart(instance));
    for (const batch of startBatches(waiting)) {
      await atOnce(batch, STARTS_AT_ONCE, async (instance) => {
        if (!stopping.aborted) await this.startWithHost(instance, stopping);
      });
      await delay(startDelayMs(batch.at(-1)), stopping);
    }
  }

  private async startWithHost(instance: InstanceRecord, stopping: AbortSignal): Promise<void> {
    try {
      await this.power.startAgain(undefined, instance, stopping);
      this.warnings.resolve({ kind: 'autostartFailure', entity: { type: 'instance', id: instance.id } });
    } catch (error) {
      this.log.error({ err: error, instance: instance.name, project: instance.project }, 'could not start instances automatically');
      this.warnings.report({ kind: 'autostartFailure', message: messageOf(error), entity: { type: 'instance', id: instance.id } });
    }
  }

  /** Drivers look for their programs, which must not delay the start. */
  private async warnOfObstacles(): Promise<void> {
    for (const type of Object.keys(INSTANCE_TYPES)) {
      const obstacle = await this.driverFacts.obstacle(type);
      if (obstacle !== undefined) this.warnings.report({ kind: 'instanceTypeNotOperational', message: `${type}: ${obstacle}` });
    }
  }

  /** The database was exchanged for another, in which this member's instances have other keys. */
  async followDatabase(): Promise<void> {
    this.runtime.forgetAll();
    await atOnce(this.own(), FOUND_AT_ONCE, (instance) => this.findAgain(instance));
  }

  /** Whether an instance runs, where only the host can tell. */
  async findAgain(instance: InstanceRecord): Promise<void> {
    const driver = this.runtime.driver(instance.type);
    const spec = driverRef(instance);
    const handle = await driver.recover(spec);
    if (handle === undefined) return driver.release(spec);
    this.runtime.started(instance.id, handle, instance.lastUsedAt === undefined ? Date.now() : Date.parse(instance.lastUsedAt), undefined);
    if (handle.isUnresponsive !== true) {
      this.runtime.setFrozen(instance.id, await driver.isFrozen(spec));
      return void this.balloons.check(instance);
    }
    this.log.warn({ instance: instance.name, project: instance.project }, 'instance does not respond; asking again');
    this.askLater(instance);
  }

  /** The rest of the daemon does not wait for an instance that hangs. */
  private askLater(instance: InstanceRecord): void {
    const timer = setTimeout(() => {
      this.timers.delete(timer);
      void this.askAgain(instance).catch((error: unknown) => {
        this.log.error({ err: error, instance: instance.name }, 'could not find out whether an instance runs; asking again');
        this.askLater(instance);
      });
    }, ASK_AGAIN_MS).unref();
    this.timers.add(timer);
  }

  private async askAgain(instance: InstanceRecord): Promise<void> {
    const isAwaited = (): boolean => this.runtime.handle(instance.id)?.isUnresponsive === true;
    if (!isAwaited()) return;
    const driver = this.runtime.driver(instance.type);
    const handle = await driver.recover(driverRef(instance));
    // It was stopped in the meantime, and that request cleans up.
    if (!isAwaited()) return;
    if (handle === undefined) return this.ends.onStopped(instance.id, 'stop');
    if (handle.isUnresponsive === true) return this.askLater(instance);
    const isFrozen = await driver.isFrozen(driverRef(instance));
    if (!isAwaited()) return;
    this.runtime.started(instance.id, handle, this.runtime.startedAtMs(instance.id) ?? Date.now(), undefined);
    this.runtime.setFrozen(instance.id, isFrozen);
    this.log.info({ instance: instance.name, project: instance.project }, 'instance responds again');
  }

  /** An instance may have changed its readiness while the daemon was away, and a stopped one has none. */
  private async forgetReadiness(): Promise<void> {
    const unsure = this.own().filter(({ config }) => config[READY_KEY] !== undefined);
    if (unsure.length === 0) return;
    await this.store.transaction(async (tx) => {
      for (const { id } of unsure) patchInstanceConfig(tx, id, { [READY_KEY]: '' });
    });
  }

  private own(): InstanceRecord[] {
    return this.store.readNow((view) => listInstancesOfMember(view, this.thisMember.id));
  }
}

/** `boot.autostart` says so, or it says nothing and the instance ran when its member ended. */
export function wantsAutostart({ expandedConfig: config }: InstanceRecord): boolean {
  const wish = config['boot.autostart'] ?? '';
  return wish === '' ? config['volatile.last_state.power'] === 'RUNNING' : isTrue(wish);
}

const stopPriority = (instance: InstanceRecord): number => Number(instance.expandedConfig['boot.stop.priority'] ?? '0');

const priority = (instance: InstanceRecord): number => Number(instance.expandedConfig['boot.autostart.priority'] ?? '0');

const startDelayMs = (instance: InstanceRecord | undefined): number =>
  Number(instance?.expandedConfig['boot.autostart.delay'] ?? '0') * 1000;

/**
 * Those that start side by side: of one priority, by name. The next batch waits for all of them, and for the delay of the last one,
 * which alone may have one.
 */
export function startBatches(instances: readonly InstanceRecord[]): InstanceRecord[][] {
  const batches: InstanceRecord[][] = [];
  for (const instance of instances.toSorted((a, b) => priority(b) - priority(a) || (a.name < b.name ? -1 : 1))) {
    const last = batches.at(-1)?.at(-1);
    if (last === undefined || priority(last) !== priority(instance) || startDelayMs(last) > 0) batches.push([]);
    batches.at(-1)?.push(instance);
  }
  return batches;
}

function delay(ms: number, signal: AbortSignal): Promise<void> {
  if (ms <= 0) return Promise.resolve();
  return new Promise((resolve) => {
    const timer = setTimeout(resolve, ms);
    signal.addEventListener(
      'abort',
      () => {
        clearTimeout(timer);
        resolve();
      },
      { once: true },
    );
  });
}
