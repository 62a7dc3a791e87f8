import { Inject, Injectable } from '@nestjs/common';
import { deleteStorageVolume, findStorageVolume } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { DEFAULT_PROJECT } from '../../access/caller.js';
import type { UnpackedImages } from '../core/unpacked-images.port.js';
import { StoreOf } from '../../store.port.js';
import { PoolMounts } from './pool-mounts.js';

@Injectable()
export class UnpackedImagesService implements UnpackedImages {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
  ) {}

  /** An unavailable pool keeps its copy until the pool is deleted or the image is unpacked there again. */
  async remove(fingerprint: string): Promise<void> {
    for (const name of this.mounts.names) {
      if (!this.mounts.isUsable(name)) continue;
      const { driver, spec } = this.mounts.usable(name);
      if (driver.buckets !== undefined) continue;
      await driver.images.delete(spec, fingerprint);
      if (driver.definition.capabilities(spec.config).listsImages) await this.removeRow(name, fingerprint);
    }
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
