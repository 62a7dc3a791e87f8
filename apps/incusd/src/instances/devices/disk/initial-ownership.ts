import type { ConfigMap } from '@incus/api/values/config-map.js';
import type { IdRange } from '@incus/drivers/instance/spec/id-range.js';
import type { Ownership } from '@incus/drivers/instance/spec/made-source.js';
import { hostId } from '../host/device-nodes.js';
import { isApplication } from '@incus/api/instances/oci-config.js';

/** What `initial.uid`, `initial.gid` and `initial.mode` set. @param idmap Empty: the IDs are stored as the container sees them. */
export function chosenOwnership(config: Readonly<ConfigMap>, idmap: readonly IdRange[]): Partial<Ownership> {
  const { 'initial.uid': uid, 'initial.gid': gid, 'initial.mode': mode } = config;
  return {
    ...(uid ? { uid: hostId(idmap, 'uid', uid) } : {}),
    ...(gid ? { gid: hostId(idmap, 'gid', gid) } : {}),
    ...(mode ? { mode: Number.parseInt(mode, 8) } : {}),
  };
}

/** The mode of a new volume in Docker. */
export const LISTABLE = 0o755;

/** For a directory in a volume, by the configuration of the container that mounts it. */
export const newDirectoryMode = (config: Readonly<ConfigMap>): number => (isApplication(config) ? LISTABLE : 0o711);

/** Owned by the container's root user. */
export const rootOwnership = (idmap: readonly IdRange[], mode: number): Ownership => ({
  uid: hostId(idmap, 'uid', '0'),
  gid: hostId(idmap, 'gid', '0'),
  mode,
});
