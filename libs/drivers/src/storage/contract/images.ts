import type { PoolSpec, VolumeSpec } from './specs.js';

/** The files of an image in INCUS_DIR/images. */
export interface ImageFiles {
  readonly fingerprint: string;
  /** Unified tarball, or the metadata tarball of a split image. */
  readonly metadataPath: string;
  /** Second file of a split image. */
  readonly rootfsPath: string | undefined;
}

export interface ProgressReport {
  /** Percent 0–100 when the total is known. */
  readonly percent: number | undefined;
  readonly processedBytes: number;
  readonly bytesPerSecond: number;
}

/** The unpacked images in the pools of one driver. */
export interface Images {
  /**
   * Creates a volume with an image's content: `metadata.yaml`, `templates/` and `rootfs/`. A pool that caches images unpacks each one
   * once and clones it from then on. A failure leaves no volume behind.
   */
  createVolume(
    pool: PoolSpec,
    volume: VolumeSpec,
    image: ImageFiles,
    onProgress: (report: ProgressReport) => void,
    signal: AbortSignal,
  ): Promise<void>;
  /** Removes the unpacked copy of an image, if there is one. */
  delete(pool: PoolSpec, fingerprint: string): Promise<void>;
}
