/** Where a snapshot is a full copy, a rollback point may fit although its rollback does not. */
import { conflict } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { formatByteSize } from '@incus/api/values/units.js';
import { mayShareBlocks, usedBytes } from '@incus/drivers/host/disks/tree-facts.js';
import type { VolumeRef } from '@incus/drivers/storage/contract/specs.js';
import { activePath, capabilitiesOf } from '../../../storage/core/usable-pool.js';
import type { PoolMounts } from '../../../storage/pools/pool-mounts.js';

/** The rollback point, the snapshot that keeps what the rollback replaces, and the restored files before the old ones go. */
const COPIES_OF_RESTORED = 3;

export interface CopiedVolume {
  readonly pool: string;
  readonly ref: VolumeRef;
  /** By the rollback of a failed update. */
  readonly isRestored: boolean;
}

/** @throws Fault `conflict` */
export async function requireRoomForRollback(mounts: PoolMounts, volumes: readonly CopiedVolume[]): Promise<void> {
  for (const [name, own] of Map.groupBy(volumes, ({ pool }) => pool)) {
    const pool = mounts.usable(name);
    if (!capabilitiesOf(pool).copiesFiles || (await mayShareBlocks(pool.spec.path))) continue;
    let needed = 0;
    for (const { ref, isRestored } of own) needed += (isRestored ? COPIES_OF_RESTORED : 1) * (await usedBytes(await activePath(pool, ref)));
    const { total, used } = (await pool.driver.pools.resources(pool.spec)).space;
    if (needed <= total - used) continue;
    const lack = `${formatByteSize(needed)} are needed, and ${formatByteSize(total - used)} are free`;
    throw conflict(`Pool ${quote(name)} has no room for the copies of a rollback: ${lack}. Free some, or add --no-rollback`);
  }
}
