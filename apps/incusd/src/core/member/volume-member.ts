import { notFound } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { findNodeById } from '@incus/db/repositories/cluster/nodes.repository.js';
import { membersOfVolume, type VolumeKey } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { View } from '@incus/db/store/store.js';

/** Whether only other members have a local volume of this name. */
export function isElsewhere(view: View, memberId: number, key: VolumeKey): boolean {
  const owners = key.type === 'custom' ? membersOfVolume(view, key) : [];
  return owners.length > 0 && !owners.includes(memberId);
}

/** A request with a wrong `target` would reach a member that has the volume's row, but not its files. @throws Fault `not-found` */
export function requireOnMember(view: View, memberId: number, key: VolumeKey): void {
  if (!isElsewhere(view, memberId, key)) return;
  const members = membersOfVolume(view, key).map((id) => quote(findNodeById(view, id)?.name ?? ''));
  throw notFound(
    `Storage volume ${quote(key.name)} is on member ${members.join(' and ')}. --target names the member that has it. To move it to a different one, use --destination-target`,
  );
}
