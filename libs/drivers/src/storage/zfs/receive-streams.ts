import { dirname } from 'node:path';
import { invalid } from '@incus/base/fault.js';
import { Undo } from '@incus/base/undo.js';
import { diskBytesIn } from '../../disk/disk-file.js';
import type { VolumeSpec } from '../contract/specs.js';
import { checkLayout } from '../layout/layout-check.js';
import { makePlace, removePlace } from '../block/mounted-places.js';
import type { Command } from '../transport/stream-programs.js';
import { presentVolume } from '../layout/volume-layout.js';
import { limitTo } from '../trees/back-end.js';
import type { TreeRestores } from '../tree-driver/tree-restores.js';
import { isDisk } from '../layout/volume-content.js';
import { closeVolume, freeVolumePath, snapshotPath, stagingPath } from '../layout/volume-layout.js';
import { isPresent } from '../../host/lanes/files.js';
import { matching } from '../trees/matching.js';
import { datasetPart, firstOf, labelPart, listBelow, snapshotName, zfs } from './datasets.js';
import { dropKeyLocations } from './encryption.js';
import { type Part, partsOf, type StreamId } from './send-streams.js';
import { receiveCommand } from './transfer.js';
import type { ZfsPool } from './zfs-back-end.js';

export interface ReceivePlan {
  /** The snapshots that are sent, oldest first. */
  readonly snapshots: readonly string[];
  /** Those of them that the volume gains. The others replace the snapshots of their names, or are dropped. */
  readonly wanted: readonly string[];
  /** The snapshot that the first stream is the difference to. */
  readonly base?: string | undefined;
  readonly refresh: boolean;
  readonly diskBytesMax?: number | undefined;
  /** Runs the command with one stream as its input. */
  readonly feed: (stream: StreamId, command: Command) => Promise<void>;
}

/**
 * Makes a volume and its snapshots of untrusted streams, whole or not at all. A refresh is received into a clone of the base, so the
 * volume is unchanged until everything has arrived.
 */
export async function receiveStreams(
  pool: ZfsPool,
  restores: TreeRestores,
  admit: (staged: string) => Promise<void>,
  volume: VolumeSpec,
  plan: ReceivePlan,
): Promise<void> {
  const { spec, trees } = pool;
  const target = plan.refresh ? await presentVolume(spec, volume) : await freeVolumePath(spec, volume);
  const staged = stagingPath(spec.path, 'receive');
  const pathOf = (snapshot: string): string => snapshotPath(spec, { ...volume, snapshot });
  const replaced = plan.refresh ? await matching(plan.snapshots, (snapshot) => isPresent(pathOf(snapshot))) : [];
  const kept = [...new Set([...plan.wanted, ...replaced])];
  const [places, parts] = [kept.map(pathOf), partsOf(pool, volume)];
  const isBareDisk = volume.type === 'custom' && isDisk(volume);
  await Undo.run(async (undo) => {
    undo.add('remove the received content', () => trees.discard(staged));
    if (isBareDisk) await trees.make(staged, volume);
    for (const part of parts) {
      await receivePart(part, { staged, target }, plan);
      await checkPart(part, await part.trees.find(part.placeOf(staged)), kept);
      await part.trees.adopt(part.placeOf(staged));
    }
    await admit(staged);
    if (volume.type !== 'custom') await checkSnapshots(pool, staged, volume, kept);
    if (isDisk(volume) && (await diskBytesIn(staged)) > (plan.diskBytesMax ?? Infinity))
      throw invalid('The disk is larger than the source announced');
    if (volume.type !== 'custom' || isBareDisk) await closeVolume(staged, volume);
    await (isBareDisk ? trees.configure(staged, volume) : limitTo(pool, staged, volume));
    await (plan.refresh ? restores.swap(spec, volume, staged) : trees.move(staged, target, volume));
  });
  for (const path of places) for (const place of [path, ...parts.map((part) => part.placeOf(path))]) await makePlace(place);
}

async function receivePart(
  { isDisk, trees, placeOf }: Part,
  { staged, target }: { readonly staged: string; readonly target: string },
  { snapshots, base, feed }: ReceivePlan,
): Promise<void> {
  const dataset = await trees.find(placeOf(staged));
  await makePlace(placeOf(staged));
  await zfs('create', '-p', dirname(dataset));
  const origin = base === undefined ? undefined : `${await trees.find(placeOf(target))}@${snapshotName(base)}`;
  for (const [index, snapshot] of [...snapshots, ''].entries())
    await feed({ isDisk, snapshot }, receiveCommand(dataset, index === 0 ? origin : undefined));
  if ((await firstOf(dataset)) !== undefined) await dropKeyLocations(dataset);
}

/** Leaves exactly the snapshots `kept` on a received dataset. @throws Fault `invalid` */
async function checkPart({ isDisk }: Part, dataset: string, kept: readonly string[]): Promise<void> {
  const [received, ...below] = await listBelow(dataset);
  if (received === undefined || (isDisk && !received.isZvol)) throw invalid(`The stream holds no ${isDisk ? 'disk' : 'dataset'}`);
  const labels = new Set(below.filter(({ name }) => datasetPart(name) === dataset).map(({ name }) => labelPart(name)));
  for (const snapshot of kept) if (!labels.delete(snapshotName(snapshot))) throw invalid(`The streams hold no snapshot "${snapshot}"`);
  for (const label of labels) await zfs('destroy', '-r', '-d', `${dataset}@${label}`);
}

/** ZFS snapshots cannot be changed. Their device nodes are removed when one of them is restored or copied. */
async function checkSnapshots({ spec, files }: ZfsPool, staged: string, volume: VolumeSpec, snapshots: readonly string[]): Promise<void> {
  const place = stagingPath(spec.path, 'check');
  for (const snapshot of snapshots) {
    try {
      await files.mountDataset(`${await files.find(staged)}@${snapshotName(snapshot)}`, place);
      await checkLayout(place, volume);
    } finally {
      await files.hide(place);
      await removePlace(place);
    }
  }
}
