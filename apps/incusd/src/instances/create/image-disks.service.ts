import { Inject, Injectable } from '@nestjs/common';
import { faultFrom, invalid } from '@incus/base/fault.js';
import type { Undo } from '@incus/base/undo.js';
import type { DevicesMap } from '@incus/api/values/config-map.js';
import { quote } from '@incus/api/values/go-text.js';
import { effectiveProject } from '@incus/db/repositories/projects/projects.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { furtherDisksOf } from '@incus/drivers/image/foreign/further-disks.js';
import type { ImageFiles } from '@incus/drivers/storage/contract/images.js';
import { demandInProject } from '../../core/access/authorizer.js';
import type { Caller } from '../../core/access/caller.js';
import type { Operation } from '../../core/operations/operation.js';
import { stepProgress } from '../../core/operations/step-progress.js';
import { StorageVolumesService } from '../../storage/custom-volumes/storage-volumes.service.js';
import { VolumeImportService } from '../../storage/volume-exports/volume-import.service.js';
import { StoreOf } from '../../core/store.port.js';

/** A guest gets its disks in the order of their names, so all numbers have the same width. */
const deviceName = (number: number, last = 0): string => `image-disk${String(number).padStart(String(last).length, '0')}`;

/** The additional disks of an image that the VM has no device for. A device of that name, also without the zero, replaces the disk. */
async function unclaimedDisks(files: ImageFiles, devices: DevicesMap) {
  const disks = await furtherDisksOf(files);
  // The boot disk is the first.
  const all = disks.map((disk, index) => ({ disk, number: index + 2, device: deviceName(index + 2, disks.length + 1) }));
  return all.filter(({ device, number }) => !(device in devices) && !(deviceName(number) in devices));
}

/** A rebuild replaces the root disk only. @throws Fault `invalid` if the VM would lack a disk of the image */
export async function requireImageDisks(files: ImageFiles, instance: string, devices: DevicesMap): Promise<void> {
  const [missing] = await unclaimedDisks(files, devices);
  if (missing === undefined) return;
  throw invalid(
    `The image has further disks, which a rebuild does not create. Create a new instance, or do without the disk: incus config device add ${instance} ${missing.device} none`,
  );
}

/** Makes custom block volumes from the additional disks of an image that came from an OVA. */
@Injectable()
export class ImageDisks {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(VolumeImportService) private readonly imports: VolumeImportService,
    @Inject(StorageVolumesService) private readonly volumes: StorageVolumesService,
  ) {}

  /** @param vm `pool` is that of its root disk. @returns The devices that attach the new volumes */
  async create(
    caller: Caller,
    files: ImageFiles,
    vm: { readonly name: string; readonly pool: string; readonly devices: DevicesMap },
    { undo, operation, signal }: { readonly undo: Undo; readonly operation: Operation; readonly signal: AbortSignal },
  ): Promise<DevicesMap> {
    const { pool } = vm;
    const devices: Record<string, Record<string, string>> = {};
    const show = stepProgress(operation, 'create_instance_from_image_unpack_progress');
    for (const { disk, number, device } of await unclaimedDisks(files, vm.devices)) {
      try {
        const home = await this.store.read((view) => effectiveProject(view, caller.project, 'storage.volumes'));
        for (const project of [caller.project, home]) demandInProject(caller, 'can_create_storage_volumes', project);
        const name = this.imports.freeName(caller, pool, `${vm.name}-disk${number}`);
        const onProgress = (share: number): void => show(`Unpacking disk ${number}`, share);
        await this.imports.createFromDisk(caller, { pool, name }, disk, { onProgress, signal });
        undo.add(`remove the volume ${quote(name)}`, () => this.volumes.remove(caller, { pool, type: 'custom', name }));
        devices[device] = { type: 'disk', pool, source: name };
      } catch (error) {
        throw faultFrom(`Failed to create a volume for disk ${number} of the image`, error);
      }
    }
    return devices;
  }
}
