import type { PoolSpec, VolumeRef, VolumeSpec, VolumeType } from './specs.js';

/** Files that hold a volume and its snapshots in the driver's own format, below `backup/` in an archive. */
export interface StreamFile {
  /** `optimized_header.yaml`, `container.bin`, `snapshots/NAME.bin`, … */
  readonly name: string;
  /** Absolute. */
  readonly path: string;
}

const PREFIXES: Readonly<Record<VolumeType, { readonly volume: string; readonly snapshots: string }>> = {
  container: { volume: 'container', snapshots: 'snapshots' },
  'virtual-machine': { volume: 'virtual-machine', snapshots: 'virtual-machine-snapshots' },
  custom: { volume: 'volume', snapshots: 'volume-snapshots' },
  image: { volume: 'image', snapshots: 'image-snapshots' },
  bucket: { volume: 'bucket', snapshots: 'bucket-snapshots' },
};

/** How the names of stream files begin. @param snapshot Empty: the volume itself. */
export const streamName = (type: VolumeType, snapshot: string): string =>
  snapshot === '' ? PREFIXES[type].volume : `${PREFIXES[type].snapshots}/${snapshot}`;

export interface SendRequest {
  /** Oldest first. What a snapshot has in common with the one before is sent once. */
  readonly snapshots: readonly string[];
  /** Files to put in the copy of the volume that is sent, beside `rootfs`. */
  readonly extraFiles: Readonly<Record<string, string>>;
  /** An empty directory for the files, which the caller removes. */
  readonly folder: string;
  readonly signal: AbortSignal;
}

export interface ReceiveRequest {
  readonly snapshots: readonly string[];
  /** Where the files are, under their names. Nothing in them is trusted. */
  readonly folder: string;
  readonly signal: AbortSignal;
}

/** Optimized backups: volumes as streams in the driver's own format, which only pools of the same driver can read. */
export interface OptimizedBackups {
  /** Whether the streams come with `optimized_header.yaml`. The index of a backup records it. */
  readonly hasHeader: boolean;
  send(pool: PoolSpec, volume: VolumeRef, request: SendRequest): Promise<readonly StreamFile[]>;
  /** Creates the volume and its snapshots, or nothing. @throws Fault `invalid` for invalid or incomplete streams */
  receive(pool: PoolSpec, volume: VolumeSpec, request: ReceiveRequest): Promise<void>;
}
