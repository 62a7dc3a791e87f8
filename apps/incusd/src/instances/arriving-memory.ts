import type { ConfigMap } from '@incus/api/config-map.js';
import { isTrue } from '@incus/api/go-text.js';
import { notImplemented } from '@incus/base/fault.js';
import type { InstanceType } from '@incus/drivers/instance/driver.js';
import { INSTANCE_TYPES } from '@incus/drivers/instance/instance-types.js';

/** What a snapshot from a backup or from another server becomes part of. */
export interface Destination {
  readonly type: InstanceType;
  readonly projectConfig: ConfigMap;
}

/**
 * Whether the memory in such a snapshot can be restored. Not in restricted projects: saved memory decides the size of its machine,
 * whatever the limits are.
 * @throws Fault `not-implemented` for the memory of a container
 */
export function staysStateful({ stateful }: { readonly stateful: boolean }, { type, projectConfig }: Destination): boolean {
  if (stateful && INSTANCE_TYPES[type].sharesKernel) throw notImplemented('stateful snapshots (CRIU)');
  return stateful && !isTrue(projectConfig['restricted']);
}
