import { invalid } from '@incus/base/fault.js';
import type { ArrivingFile } from '../archive/arriving-file.js';
import type { Staging } from '../foreign/staging.js';
import { containerContent } from './container-content.js';
import { filesContent } from './files-content.js';
import type { GuestContent } from './guest-content.js';
import type { GuestSource } from './guest-source.js';
import { VmaContent } from './vma-content.js';

/** @throws Fault `invalid` for a description whose disks are missing */
export function requireContent({ kind, guests }: GuestSource): void {
  if (kind !== 'description') return;
  if (guests[0]?.format === 'proxmox')
    throw invalid('The file is only the configuration of a Proxmox guest. Make a backup with vzdump, and import that');
  if (guests.some(({ disks }) => disks.some(({ file }) => file !== undefined)))
    throw invalid('The description needs its disks. Import its directory, or a tar archive of that');
}

/** @returns The content of each guest. @throws Fault `invalid` for the damage that shows before the disks are converted */
export async function openGuestContent(source: GuestSource, upload: ArrivingFile, staging: Staging): Promise<GuestContent[]> {
  if (source.kind === 'vma') return source.guests.map((guest) => new VmaContent(upload, guest, staging));
  if (source.kind === 'container') return source.guests.map((guest) => containerContent(guest, upload, staging));
  return filesContent(source, upload, staging);
}
