import { invariant } from '@incus/base/invariant.js';
import { fitting } from '../block/file-systems.js';
import type { ImageFiles, Images, ProgressReport } from '../contract/images.js';
import type { PoolSpec, VolumeSpec } from '../contract/specs.js';
import { fitImageClone } from '../layout/volume-content.js';
import { limitTo } from '../trees/back-end.js';
import { unpackInto } from '../trees/image-cache.js';
import type { TreeParts } from './tree-parts.js';

export class TreeImages implements Images {
  constructor(private readonly parts: Pick<TreeParts, 'definition' | 'backEnd' | 'pools' | 'staging' | 'check'>) {}

  async createVolume(
    pool: PoolSpec,
    volume: VolumeSpec,
    image: ImageFiles,
    onProgress: (report: ProgressReport) => void,
    signal: AbortSignal,
  ): Promise<void> {
    const { definition, backEnd, pools, staging, check } = this.parts;
    const { fingerprint } = image;
    invariant(/^[0-9a-f]{64}$/.test(fingerprint), 'a fingerprint is 64 hexadecimal digits');
    const open = await pools.open(pool);
    const { images, trees, limits, spares } = open;
    await staging.createVolume(pool, volume, signal, async (_open, staged) => {
      const variant = backEnd.imageVariant?.(pool, volume);
      const clone = (): Promise<void> =>
        images.use({ ...image, variant }, onProgress, signal, (path) => trees.cloneImage(path, staged, signal, volume));
      // The packed disk of a unified image needs more space than a VM's volume has for files.
      const needsScratch = volume.type === 'virtual-machine' && image.rootfsPath === undefined;
      if (definition.capabilities(pool.config).cachesImages) {
        if ((await spares?.take(fingerprint, staged, signal)) !== true) await clone();
      } else if (needsScratch) {
        try {
          await clone();
        } finally {
          await images.settled();
          await images.remove(fingerprint);
        }
      } else {
        await trees.make(staged, volume);
        const bytes = (await limits?.limitOf(staged)) ?? 0;
        await fitting(bytes, unpackInto(image, staged, await trees.disk(staged), onProgress, signal));
      }
      await check.admit(pool, volume, staged, 'image');
      await limitTo(open, staged, volume, fitImageClone);
    });
    spares?.prepare(fingerprint, (copy) => images.useIfPresent(fingerprint, copy));
  }

  async delete(pool: PoolSpec, fingerprint: string): Promise<void> {
    const { images, spares } = await this.parts.pools.open(pool);
    await spares?.drop(fingerprint);
    await images.remove(fingerprint);
  }
}
