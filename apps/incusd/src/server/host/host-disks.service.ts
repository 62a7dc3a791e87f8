import { join } from 'node:path';
import { Injectable } from '@nestjs/common';
import type { DiskSmart, HostDisk } from '@incus/api/host/host.js';
import { listInstancesOfMember } from '@incus/db/repositories/instances/instances.repository.js';
import { listStoragePools } from '@incus/db/repositories/storage/storage-pools.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { type BlockDevice, listDisks, mountsOf, partsOf, probeDisk, stablePaths } from '@incus/drivers/host/disks/disk-list.js';
import { readMounts } from '@incus/drivers/host/disks/mount.js';
import { readSmart } from '@incus/drivers/host/disks/smart-details.js';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import { atOnce } from '@incus/base/at-once.js';
import { realpath } from '@incus/drivers/host/lanes/files.js';
import { DEFAULT_PROJECT, link } from '../../core/access/caller.js';
import { Settings } from '../../core/config/settings.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { contentsOf, holdsSource } from './disk-contents.js';

const DISKS_AT_ONCE = 8;

/** The disks of this host. It only reads them. */
@Injectable()
export class HostDisksService {
  private listing: Promise<HostDisk[]> | undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Settings private readonly settings: Settings,
  ) {}

  /** One at a time: a probe opens its disk exclusively, so a second one would find it in use. */
  list(): Promise<HostDisk[]> {
    return (this.listing ??= this.read().finally(() => (this.listing = undefined)));
  }

  private async read(): Promise<HostDisk[]> {
    const ownFolder = await realpath(this.settings.paths.dir);
    const [disks, paths, mounts, passed] = await Promise.all([this.disks(ownFolder), stablePaths(), readMounts(), this.passedDevices()]);
    const pools = this.store.readNow((view) => listStoragePools(view, this.thisMember.id));
    const mountPoints = mounts.map(({ mountPoint }) => mountPoint);
    const found: HostDisk[] = [];
    await atOnce(disks, DISKS_AT_ONCE, async (disk) => {
      const device = `/dev/${disk.kname}`;
      const devices = partsOf(disk).map(({ kname }) => `/dev/${kname}`);
      // Without udev, lsblk knows no UUIDs.
      const isMountedAs = (pool: string): boolean => mountsOf(disk).includes(join(ownFolder, 'storage-pools', pool));
      const users = [
        ...pools
          .filter(({ name, config }) => isMountedAs(name) || holdsSource(disk, config['source'] ?? '', mountPoints))
          .map(({ name }) => link(DEFAULT_PROJECT, 'storage-pools', name)),
        ...new Set(passed.filter((one) => devices.includes(one.device)).map(({ url }) => url)),
      ];
      const known = contentsOf(disk, ownFolder);
      // Only a disk that seems empty is read, so the others can sleep.
      const contents = known.length > 0 || users.length > 0 ? known : await probeDisk(device);
      found.push({
        ...{ name: disk.kname, path: paths.get(device) ?? device, model: disk.model?.trim() ?? '', serial: disk.serial ?? '' },
        ...{ transport: disk.tran ?? '', rotational: disk.rota, size: disk.size },
        ...{ empty: contents.length === 0 && users.length === 0, contents, used_by: users },
      });
    });
    return found.sort(byName);
  }

  async smart(): Promise<DiskSmart[]> {
    const found: DiskSmart[] = [];
    const disks = await this.disks(await realpath(this.settings.paths.dir));
    await atOnce(disks, DISKS_AT_ONCE, async ({ kname }) => void found.push(await readSmart(kname)));
    return found.sort(byName);
  }

  /** A daemon with fake drivers leaves the host alone. */
  private async disks(ownFolder: string): Promise<BlockDevice[]> {
    return this.settings.fake ? [] : listDisks(ownFolder);
  }

  /** Stopped instances count too: a guest may leave no signature on its disk. */
  private async passedDevices(): Promise<{ readonly url: string; readonly device: string }[]> {
    const named = this.store
      .readNow((view) => listInstancesOfMember(view, this.thisMember.id))
      .flatMap(({ project, name, expandedDevices }) =>
        Object.values(expandedDevices).flatMap(({ type, source, path }) => {
          const device = type === 'unix-block' ? source || path : type === 'disk' ? source : undefined;
          return device?.startsWith('/dev/') ? [{ url: link(project, 'instances', name), device }] : [];
        }),
      );
    return Promise.all(named.map(async ({ url, device }) => ({ url, device: (await ifPresent(realpath(device))) ?? device })));
  }
}

const byName = (a: { readonly name: string }, b: { readonly name: string }): number =>
  a.name.localeCompare(b.name, 'en', { numeric: true });
