import { setTimeout as pause } from 'node:timers/promises';
import { isTrue } from '@incus/api/values/go-text.js';
import { conflict, Fault, messageOf } from '@incus/base/fault.js';
import type { PoolSpec, VolumeSpec } from '../contract/specs.js';
import { changeVolumes, groupOf } from '../lvm/logical-volumes.js';
import { holderTag } from './group-content.js';

/**
 * lvmlockd locks a logical volume while it is active.
 *
 * 1. A member becomes the holder of a volume by an exclusive lock, which it gets only when every other host has deactivated the volume
 *    or has lost its lease. Nothing here breaks or skips a lock.
 * 2. A file system is mounted only under an exclusive lock.
 * 3. A disk has a shared lock once it was lent for a live migration, or if it is meant for several members.
 * 4. A disk is resized, renamed or removed only under an exclusive lock, so that no host keeps a mapping of extents that it has lost.
 */
export type LockMode = 'exclusive' | 'shared';

/** How long a different member gets to let go. */
export const HANDOVER_MS = 30_000;
const PAUSE_MS_MIN = 50;
const PAUSE_MS_MAX = 2_000;

/** For `lvcreate`: the operator's `vgchange --activate y` must not lock the volumes of other members. Stock Incus sets the flag too. */
export const sharedCreationOptions = (pool: PoolSpec): string[] => [
  '--addtag',
  holderTag(pool),
  '--setactivationskip',
  'y',
  '--ignoreactivationskip',
];

/** Whether VMs on several members may use the volume at once. */
export const isForMany = (volume: VolumeSpec | undefined): boolean =>
  volume?.type === 'custom' && (volume.content === 'iso' || (volume.content === 'block' && isTrue(volume.config['security.shared'])));

export const isLockedElsewhere = (error: unknown): boolean => /LV locked by other host/.test(messageOf(error));

/** Activates logical volumes, or converts their locks. @throws Fault `conflict` while a different host has one locked */
export async function lock(pool: PoolSpec, names: readonly string[], mode: LockMode, patienceMs = HANDOVER_MS): Promise<void> {
  const deadlineMs = performance.now() + patienceMs;
  for (let pauseMs = PAUSE_MS_MIN; ; pauseMs = Math.min(1.5 * pauseMs, PAUSE_MS_MAX)) {
    try {
      return await changeVolumes(pool, names, '--activate', mode === 'shared' ? 'sy' : 'ey', '--ignoreactivationskip');
    } catch (error) {
      if (!isLockedElsewhere(error)) throw error;
    }
    if (performance.now() >= deadlineMs)
      throw conflict(
        `Logical volume "${groupOf(pool)}/${names[0]}" is locked by a different server. Stop its users there. The locks of a lost server expire after about 140 s`,
      );
    await pause(pauseMs);
  }
}

/** Safe to repeat. @throws Fault `conflict` while one of them is open, which keeps its lock */
export async function unlock(pool: PoolSpec, names: readonly string[]): Promise<void> {
  try {
    await changeVolumes(pool, names, '--activate', 'n');
  } catch (cause) {
    const [reason] = /Logical volume \S+ [\w ]*in use/.exec(messageOf(cause)) ?? [];
    throw reason === undefined ? cause : new Fault('conflict', `${reason}. Stop its users on this server`, {}, { cause });
  }
}
