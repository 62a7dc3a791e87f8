import { join } from 'node:path';
import { formatYaml } from '@incus/base/yaml-text.js';
import { readImageMetadata } from '../../image/packing/image-metadata.js';
import type { ImageFiles, Images, ProgressReport } from '../contract/images.js';
import type { PoolSpec, VolumeSpec } from '../contract/specs.js';
import { volumePath } from '../layout/volume-layout.js';
import { writeFile } from '../../host/lanes/files.js';
import type { FakeSteps } from './fake-steps.js';
import { makeVolume } from './fake-trees.js';

/** Unpacks only the metadata of an image: root file systems stay empty. */
export class FakeImages implements Images {
  private readonly metadata = new Map<string, Promise<string>>();

  constructor(private readonly steps: FakeSteps) {}

  async createVolume(
    pool: PoolSpec,
    volume: VolumeSpec,
    image: ImageFiles,
    onProgress: (report: ProgressReport) => void,
    signal: AbortSignal,
  ): Promise<void> {
    await this.steps.run('createVolumeFromImage', signal);
    const metadata = await this.metadataOf(image);
    await makeVolume(pool, volume);
    await writeFile(join(volumePath(pool, volume), 'metadata.yaml'), metadata);
    onProgress({ percent: 100, processedBytes: metadata.length, bytesPerSecond: 0 });
  }

  delete(_pool: PoolSpec, fingerprint: string): Promise<void> {
    this.metadata.delete(fingerprint);
    return Promise.resolve();
  }

  private metadataOf(image: ImageFiles): Promise<string> {
    let metadata = this.metadata.get(image.fingerprint);
    if (metadata === undefined) {
      // Without the files of its templates there is nothing to apply.
      metadata = readImageMetadata(image.metadataPath).then((read) => formatYaml({ ...read.metadata, templates: {} }));
      this.metadata.set(image.fingerprint, metadata);
      metadata.catch(() => this.metadata.delete(image.fingerprint));
    }
    return metadata;
  }
}
