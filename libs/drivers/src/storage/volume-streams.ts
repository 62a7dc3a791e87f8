import { invalid } from '@incus/base/fault.js';
import type { PoolSpec, SnapshotRef, StorageDriver, VolumeRef, VolumeSpec, VolumeType } from './driver.js';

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
};

/** How the names of stream files begin. @param snapshot Empty: the volume itself. */
export const streamName = (type: VolumeType, snapshot: string): string =>
  snapshot === '' ? PREFIXES[type].volume : `${PREFIXES[type].snapshots}/${snapshot}`;

export interface SendRequest {
  /** Oldest first. What a snapshot has in common with the one before is sent once. */
  readonly snapshots: readonly string[];
  /** Files to put in the copy of the volume that is sent, beside `rootfs`. */
  readonly extraFiles: Readonly<Record<string, string>>;
  /** An empty folder for the files, which the caller removes. */
  readonly folder: string;
  readonly signal: AbortSignal;
}

export interface ReceiveRequest {
  readonly snapshots: readonly string[];
  /** Where the files are, under their names. Nothing in them is trusted. */
  readonly folder: string;
  readonly signal: AbortSignal;
}

/** Optional ability: volumes as streams, which keep what only this kind of pool has, and need not look into files. */
export interface StreamingVolumes {
  sendVolume(pool: PoolSpec, volume: VolumeRef, request: SendRequest): Promise<readonly StreamFile[]>;
  /** Makes the volume and its snapshots, or nothing. @throws Fault `invalid` for streams that are none or not complete */
  receiveVolume(pool: PoolSpec, volume: VolumeSpec, request: ReceiveRequest): Promise<void>;
}

export const isStreaming = (driver: StorageDriver): driver is StorageDriver & StreamingVolumes => 'sendVolume' in driver;

/** Before a volume is copied file by file. @throws Fault `invalid` when the copy would lose data */
export async function requireNoChildren(
  { driver, spec }: { readonly driver: StorageDriver; readonly spec: PoolSpec },
  from: VolumeRef | SnapshotRef,
): Promise<void> {
  if ((await driver.hasChildVolumes?.(spec, from)) !== true) return;
  const advice = 'Use a zfs pool or an optimized backup, and leave out the snapshots if this error remains';
  throw invalid(`Volume "${from.diskName}" has child datasets, which a copy of its files would lose. ${advice}`);
}
