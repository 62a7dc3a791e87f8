import { storageVolumeEtag } from '@incus/api/server/etag-values.js';
import type { StorageVolume } from '@incus/api/storage/storage-volume.js';
import type { VersionGate } from '../../core/member/version-gate.js';

/** Any member shows a volume, and its owner checks the edit. So all must compute the same ETag during an upgrade. */
export const volumeEtag = (gate: VersionGate, volume: StorageVolume): unknown =>
  storageVolumeEtag(gate.has('describedVolumeEtags') ? volume : { ...volume, description: '' });
