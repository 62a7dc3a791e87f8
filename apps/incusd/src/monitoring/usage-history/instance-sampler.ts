import { setImmediate as turn } from 'node:timers/promises';
import { Inject, Injectable } from '@nestjs/common';
import { findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { readsUsage } from '@incus/drivers/instance/capabilities/usage-reading.js';
import type { InstanceHandle } from '@incus/drivers/instance/driver.js';
import type { InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import { devicesOfType } from '../../instances/core/device-selectors.js';
import { InstanceRuntime } from '../../instances/core/instance-runtime.js';
import { SpecBuilder } from '../../instances/spec/spec-builder.js';
import { Log } from '../../core/log.js';
import { StoreOf } from '../../core/store.port.js';
import { LastingFailure } from './lasting-failure.js';
import { type RootDisk, RootDiskUsage } from './root-disk-usage.js';
import { now, UsageMeter } from './usage-meter.js';
import { historyKeyOf, type UsageStore, UsageStoreOf } from './usage-store.js';

/** With more running instances, each is read only in every second round, in every third, and so on. */
const PER_ROUND = 50;
/** No instance waits more rounds than this. */
const STRIDE_MAX = 18;
/** A new instance is read in every round until it has rates. */
const FIRST_READINGS = 2;

/** One run of an instance. Its counters start again with the next. */
interface Run {
  readonly handle: InstanceHandle;
  readonly key: string;
  readonly meter: UsageMeter;
  readonly disk: RootDisk;
  readonly failure: LastingFailure;
  /** Of an instance that an earlier daemon started. */
  knownSpec: InstanceSpec | undefined;
  readings: number;
  isBeingRead: boolean;
}

/** Reads the running instances of this member, and adds their samples to the store. */
@Injectable()
export class InstanceSampler {
  private readonly runs = new Map<number, Run>();
  private rounds = 0;

  constructor(
    @StoreOf private readonly store: Store,
    @UsageStoreOf private readonly histories: UsageStore,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @Inject(RootDiskUsage) private readonly disks: RootDiskUsage,
    @Log private readonly log: Log,
  ) {
    runtime.onChange((id) => void (runtime.handle(id) === this.runs.get(id)?.handle || this.runs.delete(id)));
  }

  /** The number of rounds between two readings of one instance. */
  get stride(): number {
    return Math.min(STRIDE_MAX, Math.max(1, Math.ceil(this.runs.size / PER_ROUND)));
  }

  /** At the last reading of an instance that runs. */
  memoryBytes(id: number): number | undefined {
    return this.runs.get(id)?.meter.memoryBytes;
  }

  /** Other work gets its turn after each instance. A reading that hangs is not waited for. */
  async round(signal: AbortSignal): Promise<void> {
    const { stride } = this;
    this.rounds++;
    for (const [index, id] of this.runtime.runningIds().entries()) {
      const known = this.runs.get(id);
      if (known !== undefined && known.readings >= FIRST_READINGS && (index + this.rounds) % stride !== 0) continue;
      if (signal.aborted) return;
      const run = known ?? this.begin(id);
      if (run !== undefined && !run.isBeingRead) void this.sample(id, run);
      await turn();
    }
    if (!signal.aborted) this.disks.refresh([...this.runs.values()].map(({ disk }) => disk).filter(({ id }) => !this.runtime.isBusy(id)));
  }

  private begin(id: number): Run | undefined {
    const handle = this.runtime.handle(id);
    const instance = this.store.readNow((view) => findInstanceById(view, id));
    if (handle === undefined || instance === undefined) return undefined;
    const [, root] = devicesOfType(instance.expandedDevices, 'disk').find(([, { path }]) => path === '/') ?? [];
    const fields = { project: instance.project, instance: instance.name };
    const run: Run = {
      ...{ handle, key: historyKeyOf(instance), meter: new UsageMeter(), knownSpec: undefined, readings: 0, isBeingRead: false },
      disk: { id, pool: root?.['pool'] ?? '', bytes: undefined, dueMs: 0 },
      failure: new LastingFailure(this.log, 'could not read the usage of an instance', fields),
    };
    this.runs.set(id, run);
    return run;
  }

  private async sample(id: number, run: Run): Promise<void> {
    run.isBeingRead = true;
    run.readings++;
    await run.failure.attempt(async () => {
      const spec = this.runtime.applied(id) ?? (run.knownSpec ??= this.specOf(id));
      if (spec === undefined) return;
      const driver = this.runtime.driver(spec.type);
      const mayAskGuest = !this.runtime.isBusy(id) && !this.runtime.isFrozen(id);
      const reading = readsUsage(driver) ? await driver.readUsage(spec, mayAskGuest) : undefined;
      if (reading === undefined || this.runs.get(id) !== run) return;
      this.histories.add(run.key, run.meter.sample({ ...reading, diskBytes: reading.diskBytes ?? run.disk.bytes }, now()));
    });
    run.isBeingRead = false;
  }

  private specOf(id: number): InstanceSpec | undefined {
    const instance = this.store.readNow((view) => findInstanceById(view, id));
    return instance === undefined ? undefined : this.specs.known(instance);
  }
}
