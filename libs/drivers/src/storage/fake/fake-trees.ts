import { mkdir, readdir, rm, stat } from 'node:fs/promises';
import { conflict } from '@incus/base/fault.js';
import { fileDisk } from '../../disk/disk-file.js';
import { ifPresent } from '../../host/files/if-present.js';
import type { Fill, PoolSpec, VolumeRef, VolumeSpec } from '../contract/specs.js';
import { makeEmptyContent } from '../layout/volume-content.js';
import { snapshotsPath, volumePath } from '../layout/volume-layout.js';

export const COPY = { recursive: true, preserveTimestamps: true, verbatimSymlinks: true } as const;

export const formerOf = (path: string): string => `${path}.former`;

export const exists = (path: string): Promise<boolean> => ifPresent(stat(path)).then((found) => found !== undefined);

export async function listSnapshots(pool: PoolSpec, volume: VolumeRef): Promise<string[]> {
  return ((await ifPresent(readdir(snapshotsPath(pool, volume)))) ?? []).sort();
}

export async function filled(path: string, fill: Fill): Promise<void> {
  if (await exists(path)) throw conflict(`Volume path "${path}" already exists`);
  await mkdir(path, { recursive: true });
  try {
    await fill(path, fileDisk(path));
  } catch (error) {
    await rm(path, { recursive: true, force: true });
    throw error;
  }
}

export async function makeVolume(pool: PoolSpec, volume: VolumeSpec): Promise<void> {
  const path = volumePath(pool, volume);
  if (await exists(path)) throw conflict(`Volume path "${path}" already exists`);
  await mkdir(path, { recursive: true });
  await makeEmptyContent(volume)(path, fileDisk(path));
}
