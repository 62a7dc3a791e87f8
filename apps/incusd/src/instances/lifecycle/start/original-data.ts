import { conflict } from '@incus/base/fault.js';
import { shellCommand } from '@incus/base/shell-command.js';
import { APPLY_KEYS } from '@incus/api/server/apply.js';
import { isCopyOfService } from '@incus/api/server/copy-rules.js';
import { isOutsideData, STACK_SET_PREFIX } from '@incus/api/server/stack.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import { type DiskOwner, DiskVolumes, isVolumeDisk } from '@incus/db/repositories/admission/disk-volumes.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { isRenamedService } from '@incus/db/repositories/stacks/renamed-services.repository.js';
import { markedObjects } from '@incus/db/repositories/stacks/stack-objects.repository.js';
import { findStack } from '@incus/db/repositories/stacks/stacks.repository.js';
import type { View } from '@incus/db/store/store.js';
import { attachedDisks } from '../../devices/disk/disk-selectors.js';

/** It has the mark of a service without being that service. */
function isCopy(view: View, instance: InstanceRecord): boolean {
  const { id, project, name, config } = instance;
  const mark = config[APPLY_KEYS.set] ?? '';
  return !mark.startsWith(`${project}/`) || (isCopyOfService({ ...instance, name: '' }, name) && !isRenamedService(view, id, mark));
}

/**
 * A copy, an import, a refresh and the restore of a snapshot can each give a copy of a service the disks of its original.
 * All of them end in a start. @throws Fault `conflict`
 */
export function refuseOriginalData(view: View, instance: InstanceRecord): void {
  const [prefix = '', project = '', set = ''] = /^([^/]+)\/(\S+) /.exec(instance.config[APPLY_KEYS.set] ?? '') ?? [];
  if (!set.startsWith(STACK_SET_PREFIX) || !isCopy(view, instance)) return;
  const volumes = new DiskVolumes(view);
  const dataOf = (owner: DiskOwner, disk: ConfigMap): number | string | undefined =>
    isVolumeDisk(disk) ? volumes.of(owner, disk)?.id : isOutsideData(disk) ? disk['source'] : undefined;
  const services = markedObjects(view, 'instance', prefix).flatMap(({ id }) => findInstanceById(view, id) ?? []);
  const whileDown = Object.values(findStack(view, project, set)?.written ?? {}).flatMap(({ protection }) => protection?.disks ?? []);
  const ofStack = new Set([
    ...services.flatMap((one) => (isCopy(view, one) ? [] : attachedDisks(one.expandedDevices).map(([, disk]) => dataOf(one, disk)))),
    ...whileDown.map(({ pool, source }) => dataOf({ project, nodeId: instance.nodeId }, { type: 'disk', pool, source })),
  ]);
  ofStack.delete(undefined);
  const shared = attachedDisks(instance.expandedDevices).filter(
    ([, disk]) => !isTrue(disk['readonly']) && ofStack.has(dataOf(instance, disk)),
  );
  if (shared.length === 0) return;
  const disks = shared.map(([name, { source = '' }]) => `disk ${quote(name)} (${source})`).join(', ');
  const unset = shellCommand('incus', 'config', 'unset', instance.name, APPLY_KEYS.set);
  throw conflict(
    `This copy of a service would write to the data of stack ${quote(set.slice(STACK_SET_PREFIX.length))} through ${disks}. Remove each such disk or give it a different source, or use "incus fork", which copies volumes. To share the data on purpose, run "${unset}"`,
  );
}
