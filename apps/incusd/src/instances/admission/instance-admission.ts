import { isDeepStrictEqual } from 'node:util';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { isRestrictedProject } from '@incus/api/projects/project-restrictions.js';
import { requireInstanceAllowed } from '@incus/db/repositories/admission/admission.js';
import type { JudgedInstance } from '@incus/db/repositories/admission/judged.js';
import { requireSnapshotsAllowed } from '@incus/db/repositories/admission/project-rules.js';
import { requireVolumes } from '@incus/db/repositories/admission/volume-claims.js';
import type { InstanceRecord } from '@incus/db/repositories/instances.repository.js';
import { getProject } from '@incus/db/repositories/projects.repository.js';
import type { View } from '@incus/db/store/store.js';
import type { ConfigChecks } from './config-checks.js';
import { requireHostPaths } from '../devices/host/disk-sources.js';
import { refuseVolatile } from './guarded-volatile.js';
import { refuseSharedName, refuseTakenAddresses } from '../devices/nic/nic-conflicts.js';

/** Where the configuration of an instance comes from. */
export interface Origin {
  /** The instance so far; undefined for a new one. */
  readonly before?: InstanceRecord;
  /** Values that are stored already, and are not validated again. Default: those of `before`. */
  readonly stored?: ConfigMap;
  /** Devices that it, or its source, has already. Default: those of `before`. */
  readonly knownDevices?: DevicesMap;
  /** It comes from a backup, a pool or a different server: see `Known.isArriving`. */
  readonly isArriving?: boolean;
  /** Volatile keys that the daemon chose. Default: those of `before`. */
  readonly trusted?: ConfigMap;
  /** How many snapshots arrive with it. */
  readonly snapshots?: number;
  /** It is on another member, or will be: the paths of this host say nothing about it. */
  readonly isElsewhere?: boolean;
  /** Errors say whether the configuration or a device is invalid, as those of Incus do for an edit. */
  readonly isEdit?: boolean;
  /**
   * Set when one transaction writes several instances, as for a profile or a recovery; it lists those that get a fixed address.
   * Limits and volumes depend on all of them together, so that transaction alone judges those.
   */
  readonly together?: readonly InstanceRecord[];
}

type Device = ConfigMap | undefined;

/**
 * Judges an instance as it is about to be, with its profiles. Every way in calls this before it does anything: create, change,
 * profile change, copy, move, import, restore, rebuild, recover and incoming migration. What depends on other rows is judged again
 * by the transaction that writes the instance.
 *
 * @throws Fault
 */
export function admit(view: View, checks: Pick<ConfigChecks, 'instance' | 'change'>, after: JudgedInstance, origin: Origin = {}): void {
  const { before, together } = origin;
  if (together === undefined) {
    refuseVolatile(getProject(view, after.project), after, origin.trusted ?? before?.config ?? {});
    requireInstanceAllowed(view, { before, after });
    requireSnapshotsAllowed(view, after.project, origin.snapshots ?? 0);
  }
  validate(checks, after, origin);
  if (together === undefined) requireVolumes(view, [{ before, after }]);
  // The daemon reads no file that a restricted client names before all restrictions are judged: there the start checks the format.
  const readsFiles = after.type === 'virtual-machine' && !isRestrictedProject(getProject(view, after.project).config);
  if (origin.isElsewhere !== true) requireHostPaths(after.expandedDevices, before?.expandedDevices ?? {}, readsFiles);
  // As in Incus, the addresses of a new instance are checked for duplicates when it starts, not when it is created.
  if (before !== undefined) refuseConflicts(view, before, { ...before, ...after, id: before.id }, origin);
}

function validate(checks: Pick<ConfigChecks, 'instance' | 'change'>, after: JudgedInstance, origin: Origin): void {
  const { before } = origin;
  const layers = { name: after.name, own: after, expanded: { config: after.expandedConfig, devices: after.expandedDevices } };
  const known = {
    config: origin.stored ?? before?.expandedConfig ?? {},
    devices: origin.knownDevices ?? before?.expandedDevices ?? {},
    held: before?.expandedDevices ?? {},
    isArriving: origin.isArriving === true,
    hasSameDevices: before?.project === after.project && isDeepStrictEqual(before.expandedDevices, after.expandedDevices),
  };
  if (origin.isEdit === true) checks.change(after.type, layers, after.project, known);
  else checks.instance(after.type, layers, after.project, known);
}

function refuseConflicts(view: View, before: InstanceRecord, after: InstanceRecord, { together, isEdit }: Origin): void {
  const nics = (device: string): [Device, Device] => [before.expandedDevices[device], after.expandedDevices[device]];
  const attempted = (device: string): 'add' | 'update' | undefined =>
    together !== undefined && !getsAddress(...nics(device)) ? undefined : changeOf(...nics(device));
  refuseTakenAddresses(view, after, () => true, attempted, together);
  // Only an edit is refused for this. After the change of a profile, a restore or a move, the next start names the two NICs.
  if (isEdit === true) refuseSharedName(view, after, (device) => (comesToNetwork(...nics(device)) ? 'add' : undefined));
}

function changeOf(before: Device, after: Device): 'add' | 'update' | undefined {
  if (before === undefined) return 'add';
  return isDeepStrictEqual(before, after) ? undefined : 'update';
}

const differ = (before: Device, after: Device, options: readonly string[]): boolean =>
  options.some((option) => (before?.[option] ?? '') !== (after?.[option] ?? ''));

const comesToNetwork = (before: Device, after: Device): boolean => differ(before, after, ['network', 'parent', 'vlan']);

const ADDRESSES = ['hwaddr', 'ipv4.address', 'ipv6.address'];

/** Whether a NIC gets a fixed address, or takes one to another network. */
export const getsAddress = (before: Device, after: Device): boolean =>
  differ(undefined, after, ADDRESSES) && (differ(before, after, ADDRESSES) || comesToNetwork(before, after));

/** The parts of {@link JudgedInstance} for own and expanded configuration. */
export const layered = (
  own: { readonly config: ConfigMap; readonly devices: DevicesMap },
  expanded: { readonly config: ConfigMap; readonly devices: DevicesMap },
): Pick<JudgedInstance, 'config' | 'devices' | 'expandedConfig' | 'expandedDevices'> => ({
  config: own.config,
  devices: own.devices,
  expandedConfig: expanded.config,
  expandedDevices: expanded.devices,
});
