import type { HostDisk } from '@incus/api/host/host.js';
import { appendQuery } from '@incus/client/calls.js';
import { client } from '../../api/client.js';
import { formatBytes } from '../../text/format.js';

/** A disk of a member. The member is empty on a single server. */
export interface MemberDisk {
  readonly member: string;
  readonly disk: HostDisk;
}

export const disksUrl = (member: string): string => appendQuery('/1.0/x-host/disks', { target: member || undefined });

export const diskLabel = ({ name, size, model, serial }: HostDisk): string =>
  [name, formatBytes(size), model, serial].filter(Boolean).join(' · ');

export const diskPlace = ({ member, disk }: MemberDisk): string => (member === '' ? disk.name : `${disk.name} on ${member}`);

/** A form may have been open for long. @throws Error if a disk has been filled or replaced since it was chosen */
export async function requireStillEmpty(chosen: readonly MemberDisk[]): Promise<void> {
  for (const { member, disk } of chosen) {
    const now = (await client.get<HostDisk[]>(disksUrl(member))).value.find(({ path }) => path === disk.path);
    if (now?.empty !== true || diskLabel(now) !== diskLabel(disk))
      throw new Error(`Disk ${diskPlace({ member, disk })} is no longer empty, or was replaced. Nothing was changed; choose a disk again`);
  }
}
