import { dirname, join } from 'node:path';
import { invalid } from '@incus/base/fault.js';
import { invariant } from '@incus/base/invariant.js';
import { type OptimizedBackups, type ReceiveRequest, type SendRequest, type StreamFile, streamName } from '../contract/backups.js';
import type { CopySource, PoolSpec, SnapshotRef, VolumeRef, VolumeSpec, VolumeType } from '../contract/specs.js';
import type { ReplicationOrder } from '../contract/transfers.js';
import type { Origin } from '../layout/content-check.js';
import { snapshotsPath, volumePath } from '../layout/volume-layout.js';
import { receiveDocument, sendDocument } from '../transport/channel.js';
import { ZFS_FEATURES } from '../transport/migration-messages.js';
import { pipeStream, receiveStream, sendStream } from '../transport/stream-programs.js';
import type { ReceiveOrder, SendOrder, TransferType } from '../transport/volume-transfer.js';
import type { NativeStreams, TreeParts } from '../tree-driver/tree-parts.js';
import { createReadStream, createWriteStream } from '../../host/lanes/streams.js';
import { isPresent, lstat, mkdir, readFile, rm } from '../../host/lanes/files.js';
import { change, runStep } from '../../host/lanes/steps.js';
import { ifPresent } from '../../host/files/if-present.js';
import { type ReceivePlan, receiveStreams } from './receive-streams.js';
import { headerOf, partsOf, type StreamId, withStreams } from './send-streams.js';
import { difference, parseHeader, refreshAnswer } from './stream-header.js';
import { mountedPool, mountedPools, type ZfsPool } from './zfs-back-end.js';
import { ZfsReplicas } from './zfs-replicas.js';

/** Migration, copies between pools and optimized backups by `zfs send` and `zfs receive`. */
export class ZfsStreams implements NativeStreams {
  readonly type: TransferType = { method: 'zfs', features: ZFS_FEATURES };
  readonly replicas = new ZfsReplicas();
  readonly backups: OptimizedBackups = {
    hasHeader: false,
    send: (pool, volume, request) => this.writeFiles(pool, volume, request),
    receive: (pool, volume, request) => this.readFiles(pool, volume, request),
  };

  constructor(private readonly parts: TreeParts) {}

  async canStreamSnapshots(pool: PoolSpec, volume: VolumeRef): Promise<boolean> {
    return isOneChain(await this.mounted(pool), volume);
  }

  async send(pool: PoolSpec, from: VolumeRef | SnapshotRef, order: SendOrder): Promise<void> {
    const { channel, type, signal } = order;
    const mounted = await this.mounted(pool);
    const header = await headerOf(mounted, from);
    if (type.features.includes('migration_header')) await sendDocument(channel, header);
    const plan = order.refresh ? difference(header, parseHeader(await receiveDocument(channel))) : { ...order, base: undefined };
    const snapshots = order.volumeOnly === true ? [] : plan.snapshots;
    await withStreams(
      mounted,
      from,
      { snapshots, base: plan.base, compress: type.features.includes('compress'), signal },
      async (streams) => {
        for (const { command } of streams) await sendStream(command, () => channel.output(), order);
      },
    );
  }

  async receive(pool: PoolSpec, volume: VolumeSpec, order: ReceiveOrder): Promise<void> {
    const { channel, type, snapshots: wanted } = order;
    const header = parseHeader(type.features.includes('migration_header') ? await receiveDocument(channel) : {});
    const plan: ReceivePlan = { ...order, wanted, feed: (_stream, command) => receiveStream(command, () => channel.input(), order) };
    if (!order.refresh) return this.receivePlan(pool, volume, plan);
    const answer = refreshAnswer(header, await headerOf(await this.mounted(pool), volume), wanted);
    await sendDocument(channel, answer);
    await this.receivePlan(pool, volume, { ...plan, ...difference(header, answer) });
  }

  /** Between ZFS pools. Within one, clones are faster. */
  async replicate(pool: PoolSpec, volume: VolumeSpec, source: CopySource, order: ReplicationOrder): Promise<boolean> {
    const from = mountedPools.get(source.pool.path);
    if (from === undefined || source.pool.path === pool.path) return false;
    if (!isOneChain(from, source.from) || !(await this.canStreamSnapshots(pool, volume))) return false;
    const { snapshots: wanted, refresh, signal } = order;
    const header = await headerOf(from, source.from);
    const present = await headerOf(await this.mounted(pool), volume);
    const missing = difference(header, refreshAnswer(header, present, wanted));
    // The target keeps a snapshot that only has the same name.
    const isShared = (name: string): boolean =>
      header.snapshot_datasets.some((one) => one.name === name && present.snapshot_datasets.some(({ guid }) => guid === one.guid));
    const plan = { base: missing.base, snapshots: missing.snapshots.filter((name) => wanted.includes(name) || isShared(name)) };
    await withStreams(from, source.from, { ...plan, compress: true, signal }, (streams) => {
      const queue = [...streams];
      const feed: ReceivePlan['feed'] = (_stream, command) => {
        const next = queue.shift();
        invariant(next !== undefined, 'source and target have the same parts');
        return pipeStream(next.command, command, signal);
      };
      return this.receivePlan(pool, volume, { ...plan, wanted, refresh, feed }, 'pool');
    });
    return true;
  }

  private async writeFiles(pool: PoolSpec, volume: VolumeRef, request: SendRequest): Promise<readonly StreamFile[]> {
    const mounted = await this.mounted(pool);
    const files: StreamFile[] = [];
    const putBack = await overlay(volumePath(pool, volume), request.extraFiles);
    try {
      await withStreams(mounted, volume, { ...request, base: undefined, compress: false }, async (streams) => {
        await putBack();
        for (const stream of streams) {
          const name = fileName(volume.type, stream);
          const path = join(request.folder, name);
          await mkdir(dirname(path), { recursive: true, mode: 0o700 });
          await sendStream(stream.command, () => createWriteStream(path, { mode: 0o600 }), request);
          files.push({ name, path });
        }
      });
    } finally {
      await putBack();
    }
    return files;
  }

  private readFiles(pool: PoolSpec, volume: VolumeSpec, { snapshots, folder, signal }: ReceiveRequest): Promise<void> {
    const feed: ReceivePlan['feed'] = async (stream, command) => {
      const name = fileName(volume.type, stream);
      if (!(await isPresent(join(folder, name)))) throw invalid(`Could not find "backup/${name}"`);
      await receiveStream(command, () => createReadStream(join(folder, name)), { signal });
    };
    return this.receivePlan(pool, volume, { snapshots, wanted: snapshots, refresh: false, feed });
  }

  private async receivePlan(pool: PoolSpec, volume: VolumeSpec, plan: ReceivePlan, origin: Origin = 'outside'): Promise<void> {
    const admit = (staged: string): Promise<void> => this.parts.check.admit(pool, volume, staged, origin);
    await receiveStreams(await this.mounted(pool), this.parts.restores, admit, volume, plan);
  }

  private async mounted(pool: PoolSpec): Promise<ZfsPool> {
    await this.parts.pools.open(pool);
    return mountedPool(pool);
  }
}

/** Streams are differences between the snapshots of one dataset. */
const isOneChain = (pool: ZfsPool, volume: VolumeRef): boolean =>
  !partsOf(pool, volume).some(({ trees, placeOf }) => trees.hasOwnSnapshots(placeOf(snapshotsPath(pool.spec, volume))));

/** Below `backup/` in an archive. */
const fileName = (type: VolumeType, { isDisk, snapshot }: StreamId): string =>
  `${streamName(type, snapshot)}${type === 'virtual-machine' && !isDisk ? '-config' : ''}.bin`;

/** Writes files into a volume for the moment of its snapshot. @returns a function that restores the former ones, once */
async function overlay(directory: string, files: Readonly<Record<string, string>>): Promise<() => Promise<void>> {
  const former: { readonly path: string; readonly content: Buffer | undefined }[] = [];
  const replace = async (path: string, content: Buffer | string | undefined): Promise<void> => {
    if (content === undefined) return rm(path, { force: true });
    const aside = `${path}.export`;
    await runStep(
      change.rm(aside, { force: true }),
      change.writeFile(aside, content, { mode: 0o400, flag: 'wx' }),
      change.rename(aside, path),
    );
  };
  for (const [name, content] of Object.entries(files)) {
    const path = join(directory, name);
    former.push({ path, content: (await ifPresent(lstat(path)))?.isFile() === true ? await readFile(path) : undefined });
    await replace(path, content);
  }
  return async () => {
    for (const { path, content } of former.splice(0)) await replace(path, content);
  };
}
