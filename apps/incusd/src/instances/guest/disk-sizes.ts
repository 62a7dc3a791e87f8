import { Inject, Injectable } from '@nestjs/common';
import { type Fault, invalid, messageOf } from '@incus/base/fault.js';
import { isFalse, isTrue, quote } from '@incus/api/values/go-text.js';
import { formatByteSizeIec } from '@incus/api/values/units.js';
import { findInstanceById, type InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { VolumeKey } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import { type Attachment, attachmentsOf, isOfRunning } from '@incus/db/repositories/storage/volume-attachments.js';
import type { Store } from '@incus/db/store/store.js';
import { watchesGuests } from '@incus/drivers/instance/capabilities/guest-watching.js';
import { INSTANCE_TYPES } from '@incus/drivers/instance/instance-types.js';
import { diskBytesIn, diskBytesOf, requireDisk, ROUNDING_BYTES } from '@incus/drivers/disk/disk-file.js';
import { sizeOf } from '@incus/drivers/storage/config/volume-config.js';
import { Log } from '../../core/log.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import type { AttachedDisks } from '../../storage/core/attached-disks.port.js';
import { reconcileDiskSize } from '../../storage/core/disk-size-setting.js';
import { InstanceVolumes } from '../../storage/instance-volumes/instance-volumes.port.js';
import { StoreOf } from '../../core/store.port.js';
import { setDeviceOption } from '../devices/device-override.js';
import { InstanceRuntime } from '../core/instance-runtime.js';
import { rootDisk } from '../core/device-selectors.js';
import { driverRef } from '../core/driver-ref.js';
import { SpecBuilder } from '../spec/spec-builder.js';

const cannotGrow = ({ instance, device }: Attachment): Fault =>
  invalid(
    `Disk ${quote(device)} cannot grow while instance ${quote(instance.name)} runs: QEMU cannot resize a disk that is on the nvme bus, read-only, exported by NBD, or was moved to a larger volume. Stop the instance first`,
  );

/** Keeps three sizes equal: that of a VM's disk, its `size` option, and what the guest sees. */
@Injectable()
export class DiskSizes implements AttachedDisks {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(SpecBuilder) private readonly specs: SpecBuilder,
    @InstanceVolumes private readonly volumes: InstanceVolumes,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Log private readonly log: Log,
  ) {}

  /** Call before anything is changed. The instance may be on any member. @throws Fault `invalid` if its root disk cannot be resized */
  async requireRootResizable(before: InstanceRecord, after: InstanceRecord): Promise<void> {
    if (INSTANCE_TYPES[after.type].sharesKernel) return;
    const [[device, was], [, becomes]] = [rootDisk(before.expandedDevices), rootDisk(after.expandedDevices)];
    if (was['size'] === becomes['size'] || sizeOf(becomes) === undefined) return;
    const directory = async (): Promise<string> => this.volumes.path(this.specs.volumeOf(before));
    const isHere = before.nodeId === this.thisMember.id;
    if (isHere) await this.volumes.reach(this.specs.volumeOf(before));
    const bytes = isHere ? await diskBytesIn(await directory()) : sizeOf(was);
    const growth = bytes === undefined ? Infinity : diskBytesOf(becomes) - bytes;
    // Pools round the size of a device up.
    if (growth <= -ROUNDING_BYTES || (growth < 0 && sizeOf(was) !== undefined && diskBytesOf(becomes) < diskBytesOf(was)))
      throw invalid(
        `Block volumes cannot be shrunk: disk ${quote(device)} has ${formatByteSizeIec(bytes ?? 0)}. Keep that size in the instance's own root disk`,
      );
    if (growth > 0) await this.requireFollows({ instance: before, device }, directory);
  }

  /** Grows the root disk of a VM. Must be called while holding the instance's lock, after {@link requireRootResizable}. */
  async resizeRoot(instance: InstanceRecord): Promise<void> {
    const volume = this.specs.volumeOf(instance);
    await this.volumes.setSize(volume);
    await this.announce({ instance, device: rootDisk(instance.expandedDevices)[0] }, async () => this.volumes.path(volume));
  }

  /**
   * Makes the root disk of a VM and its `size` agree. Must be called while holding the instance's lock. A failure is logged only: the work
   * before is done, and the next start tries again.
   * @param overrides Whether a larger disk is recorded also when the device comes from a profile.
   */
  async reconcileRoot(id: number, { overrides }: { readonly overrides: boolean }): Promise<void> {
    const instance = this.store.readNow((view) => findInstanceById(view, id));
    if (instance === undefined || INSTANCE_TYPES[instance.type].sharesKernel) return;
    try {
      const [name, device] = rootDisk(instance.expandedDevices);
      await reconcileDiskSize(this.volumes.path(this.specs.volumeOf(instance)), device, {
        growDisk: () => this.resizeRoot(instance),
        raiseSetting: async (size) => {
          if (overrides || Object.hasOwn(instance.devices, name)) await setDeviceOption(this.store, id, name, { size });
        },
      });
    } catch (error) {
      this.log.warn({ err: error, instance: instance.name }, 'could not make the root disk and its size agree');
    }
  }

  async requireResizable(volume: VolumeKey): Promise<void> {
    for (const user of this.usersOf(volume)) await this.requireFollows(user, this.directoryOf(volume, user));
  }

  async announceSize(volume: VolumeKey): Promise<string[]> {
    const warnings: string[] = [];
    for (const user of this.usersOf(volume)) {
      const later = `Instance ${quote(user.instance.name)} sees the new size after its next change or start`;
      try {
        const isElsewhere = user.instance.nodeId !== this.thisMember.id;
        if (isElsewhere ? isOfRunning(user) : !(await this.announce(user, this.directoryOf(volume, user)))) warnings.push(later);
      } catch (error) {
        warnings.push(`${later}: ${messageOf(error)}`);
      }
    }
    return warnings;
  }

  /** Instances on other members use this very volume only if the members share the pool. */
  private usersOf(volume: VolumeKey): Attachment[] {
    return this.store
      .readNow((view) => attachmentsOf(view, volume))
      .filter(({ instance, device }) => !isFalse(instance.expandedDevices[device]?.['attached']))
      .filter(({ instance }) => instance.nodeId === this.thisMember.id || this.volumes.isShared(volume));
  }

  private directoryOf({ pool, name }: VolumeKey, { instance }: Attachment): () => Promise<string> {
    return async () => (await this.volumes.custom(pool, instance.project, name)).path;
  }

  /** QEMU itself is asked where possible: a changed bus of the root disk applies only at the next start. */
  private async requireFollows(user: Attachment, directory: () => Promise<string>): Promise<void> {
    const { 'io.bus': bus, readonly } = user.instance.expandedDevices[user.device] ?? {};
    const follows =
      user.instance.nodeId === this.thisMember.id
        ? await this.announce(user, directory)
        : !isOfRunning(user) || (bus !== 'nvme' && !isTrue(readonly));
    if (!follows) throw cannotGrow(user);
  }

  /** @returns False if the VM runs on this member and QEMU cannot resize the disk. */
  private async announce({ instance, device }: Attachment, directory: () => Promise<string>): Promise<boolean> {
    const driver = this.runtime.driver(instance.type);
    if (!this.runtime.isRunning(instance.id) || !watchesGuests(driver)) return true;
    await this.runtime.requireNoReader(instance.id);
    return driver.announceDiskSize(driverRef(instance), device, await requireDisk(await directory()));
  }
}
