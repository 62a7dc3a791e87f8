import type { VolumeContentType } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import { diskType, type TransferType } from '@incus/drivers/storage/transport/volume-transfer.js';
import type { UsablePool } from '../core/usable-pool.js';

/** Custom volumes are transferred as ZFS streams where possible. Otherwise files go by rsync, and disks and ISOs as bytes. */
export const travelTypes = ({ driver, spec }: UsablePool, content: VolumeContentType): readonly TransferType[] =>
  driver.transfers
    .types(spec)
    .filter((type) => type.method !== 'btrfs')
    .map((type) => (content === 'filesystem' || type.method !== 'rsync' ? type : diskType(type)));
