import { isDeepStrictEqual } from 'node:util';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { View } from '@incus/db/store/store.js';
import { requireExternalOfNic } from '../../../networks/ovn/external-addresses.js';
import { requireKnownPeers } from '../../../networks/rules/peer-subjects.js';
import { devicesOfType } from '../../core/device-selectors.js';
import type { AdmissionRequest, InstanceActivity, ValidationRequest } from '../device-type.js';
import { validateDevice } from '../validation-errors.js';
import { refuseSharedName, refuseTakenAddresses } from './nic-conflicts.js';
import { requireNetworkGrant } from '@incus/db/repositories/admission/network-claims.js';
import { attachedNics } from './nic-selectors.js';

type Device = ConfigMap | undefined;

/** Checks the ACLs of NICs and, for an instance, their external addresses and routes. @throws Fault naming the device */
export function validateNics(view: View, { project, instance, devices, existing, held }: ValidationRequest): void {
  const nics = devicesOfType(devices, 'nic');
  for (const [device, { 'security.acls': acls }] of nics)
    if (acls)
      validateDevice(device, () =>
        requireKnownPeers(view, effectiveProject(view, project, 'networks'), acls, existing[device]?.['security.acls']),
      );
  if (instance === undefined) return;
  for (const [device, nic] of nics)
    validateDevice(device, () => requireExternalOfNic(view, { project, instance: instance.name, device }, nic, held[device]));
}

/** Refuses a change that gives a NIC an address or a DNS name that is in use. @throws Fault `conflict` */
export function refuseConflictingChange(view: View, { before, after: changed, together, isEdit }: AdmissionRequest): void {
  // As in Incus, the addresses of a new instance are checked for duplicates when it starts, not when it is created.
  if (before === undefined) return;
  const after = { ...before, ...changed, id: before.id };
  const nics = (device: string): [Device, Device] => [before.expandedDevices[device], after.expandedDevices[device]];
  const attempted = (device: string): 'add' | 'update' | undefined =>
    together !== undefined && !getsAddress(...nics(device)) ? undefined : changeOf(...nics(device));
  refuseTakenAddresses(view, after, () => true, attempted, together);
  // Only an edit is refused for this. After the change of a profile, a restore or a move, the next start names the two NICs.
  if (isEdit) refuseSharedName(view, after, (device) => (comesToNetwork(...nics(device)) ? 'add' : undefined));
}

/** Refuses a start while a NIC lacks the grant for its network, or has an address or a DNS name that is in use. @throws Fault */
export function refuseConflictingStart(view: View, instance: InstanceRecord, activity: InstanceActivity): void {
  for (const [, { network }] of attachedNics(instance.expandedDevices)) if (network) requireNetworkGrant(view, instance.project, network);
  // Of two stopped instances the older one may start: a copy must not block the original.
  const isRival = ({ id }: InstanceRecord): boolean => id < instance.id || activity.isRunning(id);
  refuseTakenAddresses(view, instance, isRival, () => 'start');
  // An instance that has run with a shared DNS name before may start again.
  const isFirst = (instance.config['volatile.last_state.power'] ?? '') === '';
  refuseSharedName(view, instance, () => (isFirst ? 'start' : undefined));
}

function changeOf(before: Device, after: Device): 'add' | 'update' | undefined {
  if (before === undefined) return 'add';
  return isDeepStrictEqual(before, after) ? undefined : 'update';
}

const differ = (before: Device, after: Device, options: readonly string[]): boolean =>
  options.some((option) => (before?.[option] ?? '') !== (after?.[option] ?? ''));

const comesToNetwork = (before: Device, after: Device): boolean => differ(before, after, ['network', 'parent', 'vlan']);

const ADDRESSES = ['hwaddr', 'ipv4.address', 'ipv6.address'];

/** Whether a NIC gets a static address, or takes one to a different network. */
export const getsAddress = (before: Device, after: Device): boolean =>
  differ(undefined, after, ADDRESSES) && (differ(before, after, ADDRESSES) || comesToNetwork(before, after));
