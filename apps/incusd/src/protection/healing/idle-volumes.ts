import { Inject, Injectable } from '@nestjs/common';
import { findInstance } from '@incus/db/repositories/instances/instances.repository.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import { attachmentsOf } from '@incus/db/repositories/storage/volume-attachments.js';
import type { Store } from '@incus/db/store/store.js';
import { InstanceRuntime } from '../../instances/core/instance-runtime.js';
import { DaemonVolumes } from '../../storage/custom-volumes/daemon-storage-volumes.js';
import { VolumeLocks } from '../../storage/custom-volumes/volume-locks.js';
import { StoreOf } from '../../core/store.port.js';

/** Locks volumes that neither a running instance nor the daemon uses. */
@Injectable()
export class IdleVolumes {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(VolumeLocks) private readonly locks: VolumeLocks,
    @Inject(DaemonVolumes) private readonly daemonVolumes: DaemonVolumes,
  ) {}

  /** Skips a volume that is in use. It may come into use during the wait for its lock, so `work` has to ask again. */
  async withLock(
    volume: StorageVolumeRecord,
    { isUrgent }: { readonly isUrgent: boolean },
    work: (isInUse: () => boolean) => Promise<void>,
  ): Promise<void> {
    if (volume.type === 'custom') {
      const isInUse = (): boolean =>
        this.daemonVolumes.isExactly(volume) ||
        this.store.readNow((view) => attachmentsOf(view, volume)).some(({ instance }) => this.runtime.isRunning(instance.id));
      if (!isInUse()) await this.locks.run(volume, () => work(isInUse), { givesUp: true, ...(isUrgent ? { urgent: 'attach' } : {}) });
      return;
    }
    const id = this.store.readNow((view) => findInstance(view, volume.project, volume.name))?.id;
    if (id !== undefined && !this.runtime.isRunning(id))
      await this.runtime.exclusive(id, 'move', () => work(() => this.runtime.isRunning(id)));
  }
}
