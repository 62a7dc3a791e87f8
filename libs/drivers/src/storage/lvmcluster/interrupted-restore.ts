import type { OwnVolume } from '../lvm/own-volumes.js';
import type { VolumeParts } from './group-content.js';

export interface Repair {
  /** `putBack` gives a former part the name of the current one. */
  readonly action: 'remove' | 'putBack';
  readonly part: OwnVolume;
}

const isSameKind = (one: OwnVolume, other: OwnVolume): boolean => (one.diskPlace === undefined) === (other.diskPlace === undefined);

/**
 * The steps that leave a volume with all of its former or all of its new content. A member that takes over lacks the records of the one
 * that crashed, so the names decide. A crash between these steps leads to the same end.
 * @param isTakeover A different member began the restore. Otherwise the daemon's own records decide about one that has both contents.
 */
export function repairsOf({ volume, current, former }: VolumeParts, isTakeover: boolean): Repair[] {
  const steps = (action: Repair['action'], parts: readonly OwnVolume[]): Repair[] => parts.map((part) => ({ action, part }));
  const replacements = current.filter((part) => former.some((one) => isSameKind(one, part)));
  const undo = [...steps('remove', replacements), ...steps('putBack', former)];
  if (replacements.length < former.length) return undo;
  if (former.length < current.length) return steps('remove', former);
  if (!isTakeover) return [];
  // The configuration of an instance is restored after its volume, so it fits the former content.
  return volume.type === 'custom' ? steps('remove', former) : undo;
}
