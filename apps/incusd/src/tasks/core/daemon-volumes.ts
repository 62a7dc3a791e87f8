import type { Server } from '@incus/api/server/server.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { IncusClient } from '@incus/client/incus-client.js';
import { DEFAULT_PROJECT } from '../../core/access/caller.js';
import type { Run } from '../../projects/stacks/stack-operations.js';
import { DAEMON_VOLUME_KEYS } from '../../storage/custom-volumes/daemon-storage-volumes.js';
import { onMember } from './task.js';

/** A volume that holds the images or the exports of a daemon. */
export interface DaemonVolume {
  readonly volume: StorageVolumeRecord;
  readonly key: string;
  /** Empty without a cluster. */
  readonly member: string;
}

/** Only the member knows these keys. @param volumes Custom volumes that it reaches. */
export async function daemonVolumesOf(
  client: IncusClient,
  member: string,
  volumes: readonly StorageVolumeRecord[],
): Promise<DaemonVolume[]> {
  const candidates = volumes.filter(({ project }) => project === DEFAULT_PROJECT);
  if (candidates.length === 0) return [];
  const { config } = (await client.get<Server>(onMember('/1.0', member))).value;
  return DAEMON_VOLUME_KEYS.flatMap((key) =>
    candidates.filter(({ pool, name }) => config[key] === `${pool}/${name}`).map((volume) => ({ volume, key, member })),
  );
}

/** The daemon moves the content. @param value Empty: to its own directory. */
export const setDaemonVolume = (run: Run, { key, member }: DaemonVolume, value: string): Promise<void> =>
  run.steps.send('PATCH', onMember('/1.0', member), { body: { config: { [key]: value } } });
