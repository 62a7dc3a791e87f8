import { Inject, Injectable } from '@nestjs/common';
import { quote } from '@incus/api/values/go-text.js';
import { conflict, invalid } from '@incus/base/fault.js';
import { getInstance, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { StorageVolumeRecord } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import { type Attachment, attachmentsOf, isOfRunning } from '@incus/db/repositories/storage/volume-attachments.js';
import type { Store } from '@incus/db/store/store.js';
import { hasNbd, type NbdAccess } from '@incus/drivers/instance/capabilities/nbd.js';
import { requireDisk } from '@incus/drivers/disk/disk-file.js';
import type { Caller } from '../../core/access/caller.js';
import { findVolume } from '../../storage/custom-volumes/custom-volumes.js';
import { PoolMounts } from '../../storage/pools/pool-mounts.js';
import { type NamedVolume, refOf } from '../../storage/core/volume-names.js';
import { StoreOf } from '../../core/store.port.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { rootDisk } from '../core/device-selectors.js';

export const rootOf = (instance: InstanceRecord): Attachment => ({ instance, device: rootDisk(instance.expandedDevices)[0] });

/** Finds block volumes and the VMs that use them. */
@Injectable()
export class BlockVolumes {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(PoolMounts) private readonly mounts: PoolMounts,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
  ) {}

  /** @throws Fault `invalid` for containers */
  access(type: InstanceRecord['type']): NbdAccess {
    const driver = this.runtime.driver(type);
    if (!hasNbd(driver)) throw invalid('NBD and dirty bitmaps are only supported for virtual machines');
    return driver.nbd;
  }

  /** @throws Fault `not-found`; `invalid` for other kinds of volumes */
  find({ project }: Caller, named: NamedVolume): Promise<StorageVolumeRecord> {
    if (named.type !== 'custom' && named.type !== 'virtual-machine') throw invalid(`Unsupported storage volume type ${quote(named.type)}`);
    if (named.name.includes('/')) throw invalid('Snapshots have no NBD access and no dirty bitmaps');
    return this.store.read((view) => {
      const member = this.mounts.memberId(view);
      const volume = findVolume(view, member, project, named);
      if (volume.contentType !== 'block') throw invalid('Only block volumes are supported');
      if ((volume.nodeId ?? member) !== member) throw conflict(`The volume is on cluster member ${quote(volume.location)}`);
      return volume;
    });
  }

  /** Its file or block device. */
  disk(volume: StorageVolumeRecord): Promise<string> {
    const { driver, spec } = this.mounts.usable(volume.pool);
    return requireDisk(driver.volumes.path(spec, refOf(volume)));
  }

  attachments(volume: StorageVolumeRecord): Attachment[] {
    return this.store.readNow((view) =>
      volume.type === 'custom'
        ? attachmentsOf(view, volume).filter(({ instance }) => volume.nodeId === undefined || instance.nodeId === volume.nodeId)
        : [rootOf(getInstance(view, volume.project, volume.name))],
    );
  }

  /** @returns Undefined if no running VM has the volume. @throws Fault `conflict` unless a single QEMU on this member sees all writes */
  runningAttachment(volume: StorageVolumeRecord): Attachment | undefined {
    const member = this.store.readNow((view) => this.mounts.memberId(view));
    const [first, ...others] = this.attachments(volume).filter((one) =>
      one.instance.nodeId === member ? this.runtime.isRunning(one.instance.id) : isOfRunning(one),
    );
    if (others.length > 0) throw conflict('The volume is attached to running instances more than once. Stop all but one of them');
    if (first !== undefined && first.instance.nodeId !== member)
      throw conflict(`The volume is in use on cluster member ${quote(first.instance.location)}`);
    return first;
  }
}
