import { VENDOR_GUIDS } from '@incus/api/instances/uefi-guids.js';
import { diskIn } from '../../../disk/disk-file.js';
import { isImportedGuest } from '../../../image/foreign/imported-guest.js';
import { efiLoaderOf } from '../../../image/parsers/run-parser.js';
import type { VmSpec } from '../../spec/instance-spec.js';
import type { UefiVariable } from '../../spec/uefi-variable.js';
import { loadOption } from '../../uefi/load-option.js';

/** Non-volatile, and accessible before and after the boot. */
const ATTRIBUTES = 7;

/**
 * The boot entries of an imported guest stayed with its former hypervisor. This makes one for the boot loader on its root disk.
 * The entry names no partition, so the firmware looks for the file on all of them.
 * @returns None if the firmware finds the boot loader by itself.
 */
export async function importedBootEntry({
  architecture,
  config,
  volumePath,
}: Pick<VmSpec, 'architecture' | 'config' | 'volumePath'>): Promise<UefiVariable[]> {
  const disk = isImportedGuest(config) ? await diskIn(volumePath) : undefined;
  const path = disk === undefined ? undefined : await efiLoaderOf(disk, architecture);
  if (path === undefined) return [];
  const flags = { active: true, force_reconnect: false, hidden: false };
  const entry = loadOption.encode({ ...flags, category: 'boot', description: path.split('\\')[2] ?? '', paths: [[path]] });
  const common = { guid: VENDOR_GUIDS.EFI_GLOBAL_VARIABLE, attributes: ATTRIBUTES, time: Buffer.alloc(16) };
  return [
    { ...common, name: 'Boot0080', value: entry },
    { ...common, name: 'BootOrder', value: Buffer.of(0x80, 0) },
  ];
}
