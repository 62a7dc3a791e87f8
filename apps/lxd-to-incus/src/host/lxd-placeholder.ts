import type { PoolSpec } from '@incus/drivers/storage/contract/specs.js';
import { OsdPool } from '@incus/drivers/storage/rbd/osd-pool.js';
import { placeholderOf } from '@incus/drivers/storage/rbd/rbd-names.js';

/** LXD marks its OSD pool with an empty image of a different name. Ours is added beside it, because each member goes back by itself. */
export async function addPlaceholder(pool: PoolSpec): Promise<void> {
  const osd = new OsdPool(pool);
  const isMissing = async (): Promise<boolean> => {
    const images = (await osd.list()) ?? [];
    return images.includes(`lxd_${osd.name}`) && !images.includes(placeholderOf(pool));
  };
  if (!(await isMissing())) return;
  try {
    await osd.create(placeholderOf(pool), 0);
  } catch (error) {
    // All members try this at the same time.
    if (await isMissing()) throw error;
  }
}
