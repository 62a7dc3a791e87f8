import { join } from 'node:path';
import { invalid } from '@incus/base/fault.js';
import type { ReplicaOrder } from '../contract/replicas.js';
import type { PoolSpec, VolumeRef } from '../contract/specs.js';
import { freeVolumePath, stagingPath, TRASH, volumePath } from '../layout/volume-layout.js';
import { runOk } from '../programs/programs.js';
import { receiveStream, sendStream } from '../transport/stream-programs.js';
import type { NativeReplicas } from '../tree-driver/tree-parts.js';
import { mkdir } from '../../host/lanes/files.js';
import { takeReceived } from './backup-streams.js';
import { hasNested, isSubvolume, removeSubvolume, setReadOnly, snapshotSubvolume } from './subvolumes.js';

/** Replication by `btrfs send -p`. A stream leaves out nested subvolumes, so a tree that has some is sent by rsync. */
export class BtrfsReplicas implements NativeReplicas {
  readonly format = 'btrfs';

  idOf(pool: PoolSpec, tree: VolumeRef): Promise<string | undefined> {
    return streamId(volumePath(pool, tree));
  }

  async seal(pool: PoolSpec, tree: VolumeRef): Promise<void> {
    const path = volumePath(pool, tree);
    if (!(await hasNested(path))) await setReadOnly(path, true);
  }

  branch(pool: PoolSpec, tree: VolumeRef, path: string): Promise<void> {
    return snapshotSubvolume(volumePath(pool, tree), path);
  }

  send(pool: PoolSpec, tree: VolumeRef, base: VolumeRef | undefined, order: ReplicaOrder): Promise<void> {
    const difference = base === undefined ? [] : ['-p', volumePath(pool, base)];
    return sendStream(['btrfs', 'send', '--quiet', ...difference, volumePath(pool, tree)], () => order.channel.output(), order);
  }

  /** The receiver finds the base by its ID, anywhere in the pool. So it is not confined, and only members may send to it. */
  async receive(pool: PoolSpec, tree: VolumeRef, _base: VolumeRef | undefined, order: ReplicaOrder): Promise<void> {
    const staging = stagingPath(pool.path, 'receive');
    await mkdir(staging, { mode: 0o700 });
    try {
      await receiveStream(['btrfs', 'receive', '--quiet', '-e', staging], () => order.channel.input(), order);
      const received = await takeReceived(staging, new Set(), 'received');
      if ((await streamId(received)) === undefined) throw invalid('The stream of a subvolume breaks off');
      // A read-only subvolume cannot move to a different directory. Its read-only snapshot keeps the ID.
      await snapshotSubvolume(received, await freeVolumePath(pool, tree), { readonly: true });
    } finally {
      await removeSubvolume(staging, join(pool.path, TRASH));
    }
  }
}

async function streamId(path: string): Promise<string | undefined> {
  if (!(await isSubvolume(path))) return undefined;
  const shown = await runOk(['btrfs', 'subvolume', 'show', path]);
  const field = (name: string): string | undefined => new RegExp(`\\n\\t${name}:\\s+(\\S+)`).exec(shown)?.[1];
  if (field('Flags') !== 'readonly') return undefined;
  return field('Received UUID') === '-' ? field('UUID') : field('Received UUID');
}
