/**
 * Incus and releases up to 0.5.0 replace the `ENV HOME` of an image by the home of its user. A program that was meant to write to a volume
 * has then written to its root disk. Updates carry that directory along, and it stays the home.
 */
import { conflict } from '@incus/base/fault.js';
import { isWithin } from '@incus/base/paths.js';
import { parseOciEnvironment } from '@incus/api/instances/oci-process.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import { type RuntimeConfig, runtimeConfigOfVolume } from '@incus/drivers/image/packing/runtime-config.js';
import { hasWrittenHome } from '@incus/drivers/instance/lxc/written-home.js';
import { join } from 'node:path';
import { applicationUser } from './application-user.js';
import { pathsOffDisks } from './image-volumes.js';

const HOME_KEY = 'environment.HOME';
const KEPT_HOME_KEY = 'user.kept_home';

export interface KeptHome {
  readonly path: string;
  /** The keys that make it the home with the new image too. */
  readonly config: ConfigMap;
}

/** @param next Of the new image. @returns Undefined if an update replaces the whole root disk. @throws Fault `conflict` */
export async function keptHome(instance: InstanceRecord, volumePath: string, next: RuntimeConfig): Promise<KeptHome | undefined> {
  const { expandedConfig: config, expandedDevices } = instance;
  const isOnRoot = (path: string): boolean => path.startsWith('/') && pathsOffDisks([path], expandedDevices).length > 0;
  const pinned = (path: string): KeptHome => ({ path, config: { [HOME_KEY]: path, [KEPT_HOME_KEY]: path } });
  const kept = config[KEPT_HOME_KEY];
  if (kept) return kept === config[HOME_KEY] && isOnRoot(kept) ? pinned(kept) : undefined;
  const former = await runtimeConfigOfVolume(volumePath);
  if (former === undefined || former.hasOwnHome !== undefined || next.hasOwnHome === false) return undefined;
  const converted = former.environment['HOME'] ?? '';
  const isChosen = (config[HOME_KEY] ?? converted) !== converted || 'HOME' in (parseOciEnvironment(config['oci.environment'] ?? '') ?? {});
  if (isChosen) return undefined;
  const { home: path = converted } = await applicationUser(config, former, join(volumePath, 'rootfs'));
  if (next.hasOwnHome && next.environment['HOME'] === path) return undefined;
  if (!isOnRoot(path) || !(await hasWrittenHome(volumePath, path))) return undefined;
  // The former home would replace the program of the new image.
  const hasProgram = path !== '/' && isWithin(next.cwd, path);
  if (hasProgram && next.hasOwnHome)
    throw conflict(
      `The container has written to ${path} instead of the HOME of its image, ${next.environment['HOME']}. Copy those files there, set environment.HOME to it, and try again`,
    );
  if (hasProgram) return undefined;
  // An image that was converted in the same way does not tell whether it has a home of its own.
  return next.hasOwnHome ? pinned(path) : { path, config: {} };
}
