import { commandLine } from '../trees/foreign-objects.js';
import type { ForeignObject } from '../trees/trees.js';
import type { LogicalVolume } from './logical-volumes.js';

/** The snapshots that `lvremove` removes with a logical volume. Only a thin snapshot of a thin volume outlives its origin. */
export function dependentsOf(name: string, volumes: readonly LogicalVolume[]): LogicalVolume[] {
  const isThin = volumes.some((volume) => volume.name === name && volume.thinPool !== '');
  return volumes.filter(({ origin, thinPool }) => origin === name && !(isThin && thinPool !== ''));
}

export const foreignSnapshot = (group: string, name: string): ForeignObject => ({
  name: `LVM snapshot "${group}/${name}"`,
  removal: commandLine('lvremove', '--yes', `${group}/${name}`),
});
