import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { CopiedVolume } from '@incus/db/repositories/replication/replicas.repository.js';
import { rootDisk } from '../../../instances/core/device-selectors.js';
import { driverRef } from '../../../instances/core/driver-ref.js';
import type { InstanceRuntime } from '../../../instances/core/instance-runtime.js';
import type { SpecBuilder } from '../../../instances/spec/spec-builder.js';

/** An instance with the name and the pool that it had when it left these volumes behind. */
export function asItLeft(instance: InstanceRecord, [root]: readonly CopiedVolume[]): InstanceRecord {
  if (root === undefined) return instance;
  const [device, disk] = rootDisk(instance.expandedDevices);
  const expandedDevices = { ...instance.expandedDevices, [device]: { ...disk, pool: root.pool } };
  return { ...instance, project: root.project, name: root.name, expandedDevices };
}

/** The fence has ended the guest of an instance that was taken from this member, unless the whole host was paused. */
export async function endFormerGuest(
  runtime: InstanceRuntime,
  specs: SpecBuilder,
  instance: InstanceRecord,
  volumes: readonly CopiedVolume[],
): Promise<void> {
  const [former, driver] = [asItLeft(instance, volumes), runtime.driver(instance.type)];
  if ((await driver.recover(driverRef(former))) !== undefined) await driver.kill(specs.known(former));
}
