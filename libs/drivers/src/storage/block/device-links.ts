import { join } from 'node:path';
import { DEVICE_LINK } from '../../disk/disk-file.js';
import { existsSync, lstatSync, readdirSync, renameSync, rmSync, symlinkSync } from '../../host/lanes/blocking.js';
import { makePlace } from './mounted-places.js';

/** Places of disks: directories that hold a link to the device while it can be used. */

export const isLinked = (place: string): boolean => existsSync(join(place, DEVICE_LINK));

export function linkDevice(place: string, device: string): void {
  makePlace(place);
  const link = join(place, DEVICE_LINK);
  symlinkSync(device, `${link}.new`);
  renameSync(`${link}.new`, link);
}

/** At a place, or in all places of a directory of snapshots. @returns where there was one */
export function unlinkDevices(path: string): string[] {
  if (!existsSync(path)) return [];
  const places = [
    path,
    ...readdirSync(path, { withFileTypes: true }).flatMap((entry) => (entry.isDirectory() ? [join(path, entry.name)] : [])),
  ];
  return places.filter((place) => {
    const link = join(place, DEVICE_LINK);
    if (lstatSync(link, { throwIfNoEntry: false }) === undefined) return false;
    rmSync(link);
    return true;
  });
}
