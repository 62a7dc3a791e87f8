/** A dirty bitmap: the blocks of a disk that the guest has written since the bitmap was created. */
export interface StorageVolumeBitmap {
  readonly name: string;
  /** Dirty bytes. */
  readonly count: number;
  /** Bytes per bit. */
  readonly granularity: number;
  readonly recording: boolean;
  /** An NBD export uses it. */
  readonly busy: boolean;
  readonly persistent: boolean;
  readonly inconsistent: boolean;
}

export interface StorageVolumeBitmapsPost {
  readonly name: string;
  /** 0: the default, 64 KiB. */
  readonly granularity: number;
  readonly persistent: boolean;
  readonly disabled: boolean;
}
