import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isTrue } from '@incus/api/values/go-text.js';
import { Fault } from '@incus/base/fault.js';
import type { InstanceType } from '@incus/drivers/instance/spec/instance-spec.js';
import { INSTANCE_TYPES } from '@incus/drivers/instance/instance-types.js';

/** The instance that receives a snapshot from a backup or from a different server. */
export interface Destination {
  readonly type: InstanceType;
  readonly projectConfig: ConfigMap;
}

/** A snapshot that an instance has not taken itself. A container resumes only from its own memory (decision 151). */
export const asArrived = <T extends { readonly stateful: boolean }>(snapshot: T, type: InstanceType): T => ({
  ...snapshot,
  stateful: snapshot.stateful && !INSTANCE_TYPES[type].sharesKernel,
});

/**
 * Whether the saved state of such a snapshot can be restored. Restricted projects refuse it, because saved state sets the size of the VM
 * regardless of limits. That of a container never can: it is input to a program that runs as root.
 */
export function staysStateful(snapshot: { readonly stateful: boolean }, { type, projectConfig }: Destination): boolean {
  return asArrived(snapshot, type).stateful && !isTrue(projectConfig['restricted']);
}

/** The same rule for a live migration from a different server. @throws Fault `forbidden` */
export function requireForeignMemory({ name, config }: { readonly name: string; readonly config: ConfigMap }): void {
  if (isTrue(config['restricted']))
    throw new Fault(
      'forbidden',
      `Restricted project "${name}" does not accept the memory of a VM from a different server. Use --stateless`,
    );
}
