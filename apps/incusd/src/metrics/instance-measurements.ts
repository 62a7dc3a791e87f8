import { Inject, Injectable } from '@nestjs/common';
import { isFalse } from '@incus/api/values/go-text.js';
import { type InstanceRecord, listInstancesOfMember } from '@incus/db/repositories/instances/instances.repository.js';
import { remembered } from '@incus/db/store/remembered.js';
import type { Store } from '@incus/db/store/store.js';
import { canMeasure, type MeasuredInstance as Measurable } from '@incus/drivers/instance/capabilities/measuring.js';
import type { InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import { InstanceRuntime } from '../instances/core/instance-runtime.js';
import { SpecBuilder } from '../instances/spec/spec-builder.js';
import { Log } from '../log.js';
import { type ThisMember, ThisMemberOf } from '../member/this-member.js';
import { StoreOf } from '../store.port.js';
import type { MeasuredInstance } from './instance-series.js';

/** Has the drivers measure the running instances of this member. */
@Injectable()
export class InstanceMeasurements {
  private readonly ownInstances = remembered((view) => listInstancesOfMember(view, this.thisMember.id).map((record) => this.known(record)));

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Log private readonly log: Log,
  ) {}

  /** Measures all running instances at once, regardless of the caller. */
  async measure(): Promise<readonly MeasuredInstance[]> {
    const running = this.ownInstances(this.store).filter(({ id }) => this.runtime.isRunning(id));
    const measured: MeasuredInstance[] = [];
    for (const driver of this.runtime.allDrivers) {
      if (!canMeasure(driver)) continue;
      const own = running.filter((record) => record.type === driver.type);
      const asked = own.flatMap((record) => this.measurable(record));
      const found = await driver.measure(asked);
      for (const { id, project, name, type } of own) {
        const figures = found.get(id);
        if (figures !== undefined) measured.push({ project, name, type, figures });
        else if (this.runtime.isRunning(id)) this.log.warn({ project, instance: name }, 'could not read the metrics of a running instance');
      }
    }
    return measured;
  }

  private known(record: InstanceRecord): KnownInstance {
    const { id, project, name, type } = record;
    // One that runs and has none that was applied was found again after a start of the daemon.
    const isFoundAgain = this.runtime.isRunning(id) && this.runtime.applied(id) === undefined;
    const spec = isFoundAgain ? this.specs.known(record) : undefined;
    return { id, project, name, type, disks: disksOf(record), spec };
  }

  private measurable({ id, disks, spec: foundAgain }: KnownInstance): Measurable[] {
    const handle = this.runtime.handle(id);
    const spec = this.runtime.applied(id) ?? foundAgain;
    if (handle === undefined || spec === undefined) return [];
    const filesystems = disks.map(({ source, mountpoint }) => ({ source: source ?? spec.volumePath, mountpoint }));
    return [{ spec, handle, filesystems }];
  }
}

interface KnownDisk {
  /** Undefined: the instance's own volume. */
  readonly source: string | undefined;
  readonly mountpoint: string;
}

/** Of a record only what is measured by: a thousand of them are remembered. */
interface KnownInstance extends Pick<InstanceRecord, 'id' | 'project' | 'name' | 'type'> {
  readonly disks: readonly KnownDisk[];
  readonly spec: InstanceSpec | undefined;
}

const disksOf = ({ expandedDevices }: InstanceRecord): KnownDisk[] =>
  Object.values(expandedDevices).flatMap((device): KnownDisk[] => {
    const { path: mountpoint = '', source = '', pool = '' } = device;
    if (device['type'] !== 'disk' || mountpoint === '' || isFalse(device['attached'])) return [];
    if (mountpoint === '/') return [{ source: undefined, mountpoint }];
    return pool === '' && source.startsWith('/') ? [{ source, mountpoint }] : [];
  });
