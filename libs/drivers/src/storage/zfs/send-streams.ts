import type { SnapshotRef, VolumeRef } from '../contract/specs.js';
import type { Command } from '../transport/stream-programs.js';
import { sourcePath, stagingPath } from '../layout/volume-layout.js';
import { datasetPart, labelPart, listBelow, SNAPSHOT, snapshotName } from './datasets.js';
import type { StreamHeader } from './stream-header.js';
import { sendCommand, transferDataset } from './transfer.js';
import type { ZfsPool } from './zfs-back-end.js';
import type { ZfsTrees } from './zfs-trees.js';

/** One dataset of a volume. A VM has two: its files, then its disk. */
export interface Part {
  readonly isDisk: boolean;
  readonly trees: ZfsTrees;
  /** Where `trees` keep what belongs to a path of the pool. */
  readonly placeOf: (path: string) => string;
}

export function partsOf({ trees, files, disks }: ZfsPool, { type, content = 'filesystem' }: VolumeRef): Part[] {
  const [ofFiles, ofDisk] = [
    { isDisk: false, trees: files, placeOf: (path: string) => path },
    { isDisk: true, trees: disks, placeOf: (path: string) => trees.placeOf(path) },
  ];
  if (type === 'virtual-machine') return [ofFiles, ofDisk];
  return content === 'filesystem' ? [ofFiles] : [ofDisk];
}

export interface StreamId {
  readonly isDisk: boolean;
  /** Empty: the volume itself. */
  readonly snapshot: string;
}

export interface SendStream extends StreamId {
  readonly command: Command;
}

export interface SendPlan {
  /** Oldest first. */
  readonly snapshots: readonly string[];
  /** The snapshot that the first stream is the difference to. */
  readonly base: string | undefined;
  /** Blocks are sent as they are stored. */
  readonly compress: boolean;
  readonly signal: AbortSignal;
}

/** Lists the snapshots of a volume's dataset; of a VM, those of its disk. */
export async function headerOf(pool: ZfsPool, from: VolumeRef | SnapshotRef): Promise<StreamHeader> {
  const part = partsOf(pool, from).at(-1);
  if (part === undefined || 'snapshot' in from) return { snapshot_datasets: [] };
  const place = part.placeOf(sourcePath({ pool: pool.spec, from }));
  const dataset = await part.trees.find(place);
  const prefix = `${dataset}@${SNAPSHOT}`;
  const snapshots = (await listBelow(dataset, 'snapshot')).filter(({ name }) => name.startsWith(prefix));
  return {
    snapshot_datasets: snapshots.map(({ name, guid }) => ({ name: name.slice(prefix.length), guid })),
    x_children: await part.trees.hasChildren(place),
  };
}

/** Takes temporary snapshots of a volume, and runs `work` with the commands that send it, in the order of stock servers. */
export async function withStreams(
  pool: ZfsPool,
  from: VolumeRef | SnapshotRef,
  { snapshots, base, compress, signal }: SendPlan,
  work: (streams: readonly SendStream[]) => Promise<void>,
): Promise<void> {
  const path = sourcePath({ pool: pool.spec, from });
  const chain = ({ isDisk }: Part, last: string, flags: readonly string[]): SendStream[] => {
    const nameOf = (snapshot: string): string => (snapshot === '' ? last : `${datasetPart(last)}@${snapshotName(snapshot)}`);
    return [...snapshots, ''].map((snapshot, index) => {
      const previous = snapshots[index - 1] ?? base;
      return { isDisk, snapshot, command: sendCommand(nameOf(snapshot), previous === undefined ? undefined : nameOf(previous), flags) };
    });
  };
  const collect = async ([part, ...rest]: readonly Part[], streams: readonly SendStream[]): Promise<void> => {
    if (part === undefined) return work(streams);
    const place = part.placeOf(path);
    await part.trees.withSnapshot(place, async (last) => {
      if (!(await part.trees.hasChildren(place))) return collect(rest, [...streams, ...chain(part, last, compress ? ['-c', '-L'] : [])]);
      // A recursive stream of a clone needs the clone's origin at the target, so an independent copy is sent.
      const copy = await part.trees.find(stagingPath(pool.spec.path, 'send'));
      try {
        await transferDataset(last, copy, signal, { labels: [...snapshots, ...(base === undefined ? [] : [base])].map(snapshotName) });
        await collect(rest, [...streams, ...chain(part, `${copy}@${labelPart(last)}`, ['-R', '-w', '--skip-missing'])]);
      } finally {
        await part.trees.destroy(copy);
      }
    });
  };
  await pool.trees.flush(path);
  await collect(partsOf(pool, from), []);
}
