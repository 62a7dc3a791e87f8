import { Inject, Injectable } from '@nestjs/common';
import { deleteStorageVolume, findStorageVolume } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { countImageRecords } from '@incus/db/repositories/images/images.repository.js';
import { DEFAULT_PROJECT } from '../../core/access/caller.js';
import type { UnpackedImages } from '../core/unpacked-images.port.js';
import { StoreOf } from '../../core/store.port.js';
import { ifAnswering, untilAnswering } from '../../core/stalls.js';
import { Log } from '../../core/log.js';
import { PoolMounts } from './pool-mounts.js';

@Injectable()
export class UnpackedImagesService implements UnpackedImages {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Log private readonly log: Log,
  ) {}

  /**
   * A silent pool loses its copy when it answers. An unavailable one keeps it until the pool is deleted or the image is unpacked there
   * again.
   */
  async remove(fingerprint: string): Promise<void> {
    for (const pool of this.mounts.names) {
      if (await ifAnswering({ pool }, () => this.removeFrom(pool, fingerprint).then(() => true))) continue;
      this.removeLater(pool, fingerprint).catch((err: unknown) =>
        this.log.warn({ err, pool, fingerprint }, 'could not remove an unpacked image'),
      );
    }
  }

  private async removeLater(pool: string, fingerprint: string): Promise<void> {
    await untilAnswering([{ pool }]);
    if (this.store.readNow((view) => countImageRecords(view, fingerprint)) === 0) await this.removeFrom(pool, fingerprint);
  }

  private async removeFrom(pool: string, fingerprint: string): Promise<void> {
    if (!this.mounts.isUsable(pool)) return;
    const { driver, spec } = this.mounts.usable(pool);
    if (driver.buckets !== undefined) return;
    await driver.images.delete(spec, fingerprint);
    if (driver.definition.capabilities(spec.config).listsImages) await this.removeRow(pool, fingerprint);
  }

  private async removeRow(pool: string, fingerprint: string): Promise<void> {
    const key = { pool, project: DEFAULT_PROJECT, type: 'image', name: fingerprint } as const;
    if (this.store.readNow((view) => findStorageVolume(view, key)) === undefined) return;
    await this.store.transaction(async (tx) => {
      const row = findStorageVolume(tx, key);
      if (row !== undefined) await deleteStorageVolume(tx, row.id);
    });
  }
}
