import { join } from 'node:path';
import { randomUUID } from 'node:crypto';
import { DEVICE_LINK } from '../../disk/disk-file.js';
import { exists } from '../trees/tree-paths.js';
import { isPresent, readdir } from '../../host/lanes/files.js';
import { change, completeStep, runStep } from '../../host/lanes/steps.js';
import { matching } from '../trees/matching.js';
import { makePlace } from './mounted-places.js';

/** Places of disks: directories that hold a link to the device while it can be used. */

export const isLinked = (place: string): Promise<boolean> => isPresent(join(place, DEVICE_LINK));

export async function linkDevice(place: string, device: string): Promise<void> {
  await makePlace(place);
  const link = join(place, DEVICE_LINK);
  // Two readers of a snapshot may come at once.
  const aside = `${link}.${randomUUID()}`;
  await completeStep(change.symlink(device, aside), change.rename(aside, link));
}

/** At a place, or in all places of a directory of snapshots. @returns where there was one */
export async function unlinkDevices(path: string): Promise<string[]> {
  if (!(await isPresent(path))) return [];
  const places = [
    path,
    ...(await readdir(path, { withFileTypes: true })).flatMap((entry) => (entry.isDirectory() ? [join(path, entry.name)] : [])),
  ];
  const linked = await matching(places, (place) => exists(join(place, DEVICE_LINK)));
  await runStep(...linked.map((place) => change.rm(join(place, DEVICE_LINK), { force: true })));
  return linked;
}
