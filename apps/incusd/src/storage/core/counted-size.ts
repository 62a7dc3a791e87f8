import { invalid } from '@incus/base/fault.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { hasDiskLimit } from '@incus/api/projects/project-limits.js';
import { formatByteSizeIec } from '@incus/api/values/units.js';
import { getProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { diskBytesIn, diskBytesOf, holdsDisk, ROUNDING_BYTES } from '@incus/drivers/disk/disk-file.js';
import type { Step } from '../../core/changes/step.js';
import type { UsablePool } from './usable-pool.js';
import { type OwnVolume, refOf } from './volume-names.js';

/**
 * A disk that is copied, imported, restored or received has the size of its source, while a project's disk limit counts the configured `size`.
 * @param directory Of the volume, with the new content. @throws Fault `invalid` when the disk is larger than it is counted
 */
export async function requireCountedSize(
  store: Store,
  { project, pool, name, config }: { readonly project: string; readonly pool: string; readonly name: string; readonly config: ConfigMap },
  directory: string,
): Promise<void> {
  const isLimited = store.readNow((view) => hasDiskLimit(getProject(view, project).config, pool));
  if (!isLimited || !(await holdsDisk(directory))) return;
  const bytes = await diskBytesIn(directory);
  if (bytes - diskBytesOf(config) < ROUNDING_BYTES) return;
  throw invalid(
    `The new disk of ${quote(name)} has ${formatByteSizeIec(bytes)}, but project ${quote(project)} counts ${quote(config['size'] ?? '')} for its disk limit. Raise "size" first`,
  );
}

/** Follows a step that has given a custom volume new content. */
export const countedSizeStep = (
  store: Store,
  { driver, spec }: UsablePool,
  volume: Parameters<typeof requireCountedSize>[1] & OwnVolume,
): Step => ({
  apply: () => requireCountedSize(store, volume, driver.volumes.path(spec, refOf(volume))),
});
