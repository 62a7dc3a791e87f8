import { posix } from 'node:path';
import { invalid } from '@incus/base/fault.js';
import { IMAGE_VOLUMES_KEY, isApplication } from '@incus/api/instances/oci-config.js';
import type { DevicesMap } from '@incus/api/values/config-map.js';
import { isFalse, quote } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { devicesOfType } from '../core/device-selectors.js';

const asDirectory = (path: string): string => posix.join('/', path, '/');

/** Those of the paths that are on the root disk. */
export function pathsOffDisks(paths: readonly string[], devices: DevicesMap): string[] {
  const mounts = devicesOfType(devices, 'disk').flatMap(([, { source, attached, path = '' }]) =>
    source && !isFalse(attached) ? [asDirectory(path)] : [],
  );
  return paths.filter((path) => !mounts.some((mount) => asDirectory(path).startsWith(mount)));
}

/** The paths at which the image of an application container keeps data, and which are on the root disk. */
export const unkeptPaths = ({ config, expandedDevices }: InstanceRecord): string[] =>
  pathsOffDisks(config[IMAGE_VOLUMES_KEY]?.split(':') ?? [], expandedDevices);

/** A system container or a VM keeps its state there, and so does an application whose `VOLUME` is on no volume. */
export const hasDataOnRoot = (instance: InstanceRecord): boolean => !isApplication(instance.config) || unkeptPaths(instance).length > 0;

/** @param discarded The paths whose data the caller gives up. @throws Fault `invalid` if an update would delete other data */
export function refuseDataLoss(instance: InstanceRecord, discarded: readonly string[]): void {
  const lost = unkeptPaths(instance).filter((path) => !discarded.some((one) => asDirectory(one) === asDirectory(path)));
  if (lost.length === 0) return;
  const flags = lost.map((path) => `--discard ${path}`).join(' ');
  throw invalid(
    `An update of instance ${quote(instance.name)} would delete the data in ${lost.join(', ')}: its image declares a VOLUME there, which is on the root disk. Attach a volume with initial.copy=true at that path, or give up the data with ${flags}`,
  );
}

/** @throws Fault `invalid` unless the caller gives up the root disk of a system container or a VM */
export function refuseLossOfSystem({ name, config }: InstanceRecord, discarded: readonly string[]): void {
  if (isApplication(config) || discarded.includes('/')) return;
  throw invalid(
    `An update of instance ${quote(name)} would erase its root disk, with all packages, settings and data on it. Update the packages in the instance instead, or give up those files with --discard /`,
  );
}
