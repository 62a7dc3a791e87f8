import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { InstanceSpec } from '@incus/drivers/instance/spec/instance-spec.js';
import type { InstanceRuntime } from '../core/instance-runtime.js';
import type { SpecBuilder } from './spec-builder.js';

/** The spec that a running instance was last given. After a restart of the daemon, it is built from the configuration. */
export const runningSpec = async (runtime: InstanceRuntime, specs: SpecBuilder, instance: InstanceRecord): Promise<InstanceSpec> =>
  runtime.applied(instance.id) ?? (await specs.complete(instance));
