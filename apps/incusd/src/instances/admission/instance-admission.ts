import { isDeepStrictEqual } from 'node:util';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { admitDevices } from '../devices/device-rules.js';
import { requireInstanceAllowed } from '@incus/db/repositories/admission/admission.js';
import type { JudgedInstance } from '@incus/db/repositories/admission/judged.js';
import { requireSnapshotsAllowed } from '@incus/db/repositories/admission/project-rules.js';
import { type ArrivingName, requireVolumes } from '@incus/db/repositories/admission/volume-claims.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { View } from '@incus/db/store/store.js';
import type { HostPaths } from '../devices/host-paths.js';
import type { ConfigChecks } from './config-checks.js';
import { refuseVolatile } from './guarded-volatile.js';

type Checks = Pick<ConfigChecks, 'instance' | 'change' | 'knownToMembers'>;

/** Where the configuration of an instance comes from. */
export interface Origin {
  readonly paths: HostPaths;
  /** The instance before the change; undefined for a new one. */
  readonly before?: InstanceRecord;
  /** Values that are stored already, and are not validated again. Default: those of `before`. */
  readonly stored?: ConfigMap;
  /** The devices that the instance or its source has already. Default: those of `before`. */
  readonly knownDevices?: DevicesMap;
  /** It comes from a backup, a pool or a different server: see `Known.isArriving`. */
  readonly isArriving?: boolean;
  /** It comes from a snapshot, an export or a backup. Its devices may name what is gone: see `outdatedDevices`. */
  readonly isRestore?: boolean;
  /** Volatile keys that the daemon chose. Default: those of `before`. */
  readonly trusted?: ConfigMap;
  /** How many snapshots arrive with it. */
  readonly snapshots?: number;
  /** Its dependent volumes that do not exist yet under these names, because they are copied, imported or moved with it. */
  readonly volumes?: readonly ArrivingName[];
  /** The instance is, or will be, on a different member, so the paths of this host are not checked. */
  readonly isElsewhere?: boolean;
  /** Errors say whether the configuration or a device is invalid, as those of Incus do for an edit. */
  readonly isEdit?: boolean;
  /**
   * Set when one transaction writes several instances, as for a profile or a recovery. It lists those that get a static address.
   * Limits and volumes depend on all of them together, so only that transaction checks them.
   */
  readonly together?: readonly InstanceRecord[];
}

/**
 * Checks an instance as it is about to be, with its profiles. Create, update, profile change, copy, move, import, restore, rebuild, recover
 * and incoming migration all call this first. The transaction that writes the instance repeats the checks that depend on other rows.
 *
 * @throws Fault
 */
export function admit(view: View, checks: Checks, after: JudgedInstance, origin: Origin): void {
  const { before, together, paths, isRestore = false } = origin;
  if (together === undefined) {
    refuseVolatile(getProject(view, after.project), after, origin.trusted ?? before?.config ?? {});
    requireInstanceAllowed(view, { before, after });
    requireSnapshotsAllowed(view, after.project, origin.snapshots ?? 0);
  }
  validate(checks, after, origin);
  if (together === undefined) requireVolumes(view, [{ before, after, isRestore }], origin.volumes);
  admitDevices(view, {
    before,
    after,
    together,
    paths,
    isRestore,
    isElsewhere: origin.isElsewhere === true,
    isEdit: origin.isEdit === true,
  });
}

function validate(checks: Checks, after: JudgedInstance, origin: Origin): void {
  const { before } = origin;
  const layers = { name: after.name, own: after, expanded: { config: after.expandedConfig, devices: after.expandedDevices } };
  const known = {
    paths: origin.paths,
    config: origin.stored ?? before?.expandedConfig ?? {},
    devices: origin.knownDevices ?? before?.expandedDevices ?? {},
    held: before?.expandedDevices ?? {},
    outdated: origin.isRestore === true ? after.expandedDevices : before?.project === after.project ? before.expandedDevices : {},
    isArriving: origin.isArriving === true,
    hasSameDevices: before?.project === after.project && isDeepStrictEqual(before.expandedDevices, after.expandedDevices),
  };
  if (origin.isEdit === true) checks.change(after.type, layers, after.project, known);
  else checks.instance(after.type, layers, after.project, known);
  checks.knownToMembers(after, before ?? known);
}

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
