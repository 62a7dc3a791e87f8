import { dirname } from 'node:path';
import { run } from '../programs/programs.js';
import type { SnapshotRef, VolumeType } from '../contract/specs.js';
import { FOLDERS } from '../layout/volume-layout.js';
import { type Dataset, KEPT_SNAPSHOT, listBelow, zfs } from './datasets.js';

/** A snapshot that is a dataset of its own, which other servers do not look for. */
export interface OwnSnapshot {
  readonly snapshot: SnapshotRef;
  readonly dataset: string;
  readonly origin: string;
  /** Where others look for it. */
  readonly native: string;
  /** It stands in for a snapshot that was put aside: see `ZfsTrees.rewrite`. */
  readonly aside: boolean;
}

/** @param root The dataset of the pool. */
export const ownSnapshots = async (root: string): Promise<OwnSnapshot[]> => findOwn(root, await listBelow(root, 'filesystem,volume'));

export function findOwn(root: string, datasets: readonly Pick<Dataset, 'name' | 'origin'>[]): OwnSnapshot[] {
  return datasets.flatMap(({ name, origin }) => {
    const [folder = '', diskName = '', snapshot, child] = name.slice(root.length + 1).split('/');
    const type = (Object.keys(FOLDERS) as VolumeType[]).find((one) => folder === `${FOLDERS[one]}-snapshots`);
    if (type === undefined || snapshot === undefined || child !== undefined) return [];
    const volume = `${root}/${FOLDERS[type]}/${diskName}`;
    return {
      // Disks of VMs lie beside their files.
      snapshot: { type, diskName: type === 'custom' ? diskName : diskName.replace(/\.block$/, ''), snapshot },
      dataset: name,
      origin,
      native: `${volume}@snapshot-${snapshot}`,
      aside: origin.startsWith(`${volume}@${KEPT_SNAPSHOT}`),
    };
  });
}

/** Snapshots that were put aside get their place again. Safe to repeat. */
export async function bringBackSnapshots(root: string): Promise<void> {
  for (const { dataset, origin, native, aside } of await ownSnapshots(root)) {
    if (!aside && origin !== native) continue;
    if (aside) await zfs('rename', origin, native);
    // What something was cloned from may stay, and others may still be in the directory.
    for (const old of [dataset, dirname(dataset)]) await run(['zfs', 'destroy', old]);
  }
}
