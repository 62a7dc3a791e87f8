import { Inject, Injectable } from '@nestjs/common';
import { publicMessageOf } from '@incus/base/fault.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { areRestartsPaused } from '@incus/db/repositories/workflows/workflows.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { Loop } from '../../core/loop.js';
import { StoreOf } from '../../core/store.port.js';
import { WarningsService } from '../../core/warnings/warnings.service.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { InstanceRestartService } from './instance-restart.service.js';
import { PowerQueue } from './power-queue.js';
import { PathChecks } from './start/path-checks.js';

const LOOK_MS = 1_000;

/** Starts a waiting instance when its host path is back. Until then, a warning names the instance. */
@Injectable()
export class PathWaits {
  private readonly warned = new Map<number, string>();
  private readonly starting = new Map<number, Promise<void>>();
  private readonly loop = new Loop(
    () => this.look(),
    () => this.loop.after(LOOK_MS),
  );

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(PathChecks) private readonly checks: PathChecks,
    @Inject(PowerQueue) private readonly queue: PowerQueue,
    @Inject(InstanceRestartService) private readonly restarts: InstanceRestartService,
    @Inject(WarningsService) private readonly warnings: WarningsService,
  ) {}

  start(): void {
    this.checks.onWait = () => this.loop.after(LOOK_MS);
    this.loop.after(LOOK_MS);
  }

  stop(): Promise<void> {
    return this.loop.stop();
  }

  private async look(): Promise<void> {
    const { awaitingPaths } = this.runtime;
    for (const id of this.warned.keys()) if (!awaitingPaths.has(id) && !this.starting.has(id)) this.endWarning(id);
    for (const [id, reason] of awaitingPaths) {
      const instance = this.store.readNow((view) => findInstanceById(view, id));
      if (instance === undefined || !this.checks.mayWait(instance)) awaitingPaths.delete(id);
      else if (await this.checks.lacksPath(instance)) this.warn(id, reason);
      else if (!this.starting.has(id)) this.starting.set(id, this.startNow(instance));
    }
    if (awaitingPaths.size > 0 || this.warned.size > 0) this.loop.after(LOOK_MS);
  }

  private async startNow(given: InstanceRecord): Promise<void> {
    const { id } = given;
    try {
      await this.queue.run(given, { activity: 'start' }, async () => {
        if (this.loop.isStopped || this.store.readNow((view) => areRestartsPaused(view, id))) return;
        // A stop or a start may have taken the lock first.
        if (!this.runtime.awaitingPaths.delete(id)) return;
        await this.restarts.startAfterFailure(undefined, await this.queue.settled(given), new AbortController().signal);
        this.endWarning(id);
      });
    } catch (error) {
      this.warn(id, publicMessageOf(error));
      // The warning stays, since nothing else says why the instance is stopped.
      this.warned.delete(id);
    } finally {
      this.starting.delete(id);
    }
  }

  private warn(id: number, message: string): void {
    if (this.warned.get(id) !== message) this.warnings.report({ kind: 'autostartFailure', message, entity: { type: 'instance', id } });
    this.warned.set(id, message);
  }

  private endWarning(id: number): void {
    this.warned.delete(id);
    this.warnings.resolve({ kind: 'autostartFailure', entity: { type: 'instance', id } });
  }
}
