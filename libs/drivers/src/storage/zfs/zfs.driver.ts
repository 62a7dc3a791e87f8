import { createReadStream, createWriteStream, existsSync, lstatSync } from 'node:fs';
import { mkdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { isTrue } from '@incus/api/values/go-text.js';
import { invalid } from '@incus/base/fault.js';
import { invariant } from '@incus/base/invariant.js';
import { ifPresent } from '../../host/if-present.js';
import { runIfInstalled } from '../programs.js';
import type { Origin } from '../content-check.js';
import type { CopySource, PoolSpec, ReplicationOrder, SnapshotRef, VolumeRef, VolumeSpec, VolumeType } from '../driver.js';
import { receiveDocument, sendDocument } from '../transport/channel.js';
import { ZFS_FEATURES } from '../transport/migration-messages.js';
import { pipeStream, receiveStream, sendStream } from '../transport/stream-programs.js';
import type { ReceiveOrder, SendOrder, TransferType } from '../transport/volume-transfer.js';
import { TreeDriver, type TreeDriverOptions } from '../tree.driver.js';
import { TreeCopier } from '../tree-copy.js';
import { isDisk } from '../volume-content.js';
import { snapshotsPath, sourcePath, volumePath } from '../volume-layout.js';
import {
  type ReceiveRequest,
  requireNoChildren,
  type SendRequest,
  type StreamFile,
  type StreamingVolumes,
  streamName,
} from '../volume-streams.js';
import { type ReceivePlan, receiveStreams } from './receive-streams.js';
import { headerOf, partsOf, type StreamId, withStreams } from './send-streams.js';
import { difference, parseHeader, refreshAnswer } from './stream-header.js';
import { canDelegate, mountedPools, ZfsBackEnd, type ZfsPool } from './zfs-back-end.js';

const STREAMS: TransferType = { method: 'zfs', features: ZFS_FEATURES };

/** Pools on ZFS, with the datasets and the send streams of the stock daemon. */
export class ZfsDriver extends TreeDriver implements StreamingVolumes {
  /** @param version Of the kernel module. */
  constructor(version: string, options: TreeDriverOptions) {
    super(new ZfsBackEnd(version, new TreeCopier(options.copier)), options);
  }

  /** Undefined on a machine without the tools or the kernel module. */
  static async probe(options: TreeDriverOptions): Promise<ZfsDriver | undefined> {
    if ((await runIfInstalled(['zfs', 'version'], options.onProblem)) === undefined) return undefined;
    const versionFile = '/sys/module/zfs/version';
    const versionOf = (): Promise<string | undefined> => ifPresent(readFile(versionFile, 'utf8'));
    let version = await versionOf();
    if (version === undefined) {
      await runIfInstalled(['modprobe', 'zfs'], options.onProblem);
      version = await versionOf();
    }
    return version === undefined ? undefined : new ZfsDriver(version.trim(), options);
  }

  async delegateVolume(pool: PoolSpec, volume: VolumeSpec): Promise<string | undefined> {
    if (!isTrue(volume.config['zfs.delegate']) || isDisk(volume)) return undefined;
    const [{ files }, path] = [await this.mounted(pool), volumePath(pool, volume)];
    if ((await files.deviceAt(path)) !== undefined) return undefined;
    if (!canDelegate(this.version)) throw invalid(`zfs.delegate needs ZFS 2.2 or later; this server has ${this.version}`);
    await files.delegate([files.find(path)]);
    return files.find(path);
  }

  async hasChildVolumes(pool: PoolSpec, from: VolumeRef | SnapshotRef): Promise<boolean> {
    return (await this.mounted(pool)).files.hasChildren(sourcePath({ pool, from }));
  }

  async canStreamSnapshots(pool: PoolSpec, volume: VolumeRef): Promise<boolean> {
    return isOneChain(await this.mounted(pool), volume);
  }

  override transferTypes(pool: PoolSpec): readonly TransferType[] {
    return [STREAMS, ...super.transferTypes(pool)];
  }

  override async sendOver(pool: PoolSpec, from: VolumeRef | SnapshotRef, order: SendOrder): Promise<void> {
    const { channel, type, signal } = order;
    if (type.method !== STREAMS.method) {
      await requireNoChildren({ driver: this, spec: pool }, from);
      return super.sendOver(pool, from, order);
    }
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

  override async receiveOver(pool: PoolSpec, volume: VolumeSpec, order: ReceiveOrder): Promise<void> {
    const { channel, type, snapshots: wanted } = order;
    if (type.method !== STREAMS.method) return super.receiveOver(pool, volume, order);
    const header = parseHeader(type.features.includes('migration_header') ? await receiveDocument(channel) : {});
    const plan: ReceivePlan = { ...order, wanted, feed: (_stream, command) => receiveStream(command, () => channel.input(), order) };
    if (!order.refresh) return this.receive(pool, volume, plan);
    const answer = refreshAnswer(header, await headerOf(await this.mounted(pool), volume), wanted);
    await sendDocument(channel, answer);
    await this.receive(pool, volume, { ...plan, ...difference(header, answer) });
  }

  /** Between ZFS pools. Within one, clones are faster. */
  async replicateVolume(pool: PoolSpec, volume: VolumeSpec, source: CopySource, order: ReplicationOrder): Promise<boolean> {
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
      return this.receive(pool, volume, { ...plan, wanted, refresh, feed }, 'pool');
    });
    return true;
  }

  async sendVolume(pool: PoolSpec, volume: VolumeRef, request: SendRequest): Promise<readonly StreamFile[]> {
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

  receiveVolume(pool: PoolSpec, volume: VolumeSpec, { snapshots, folder, signal }: ReceiveRequest): Promise<void> {
    const feed: ReceivePlan['feed'] = async (stream, command) => {
      const name = fileName(volume.type, stream);
      if (!existsSync(join(folder, name))) throw invalid(`Could not find "backup/${name}"`);
      await receiveStream(command, () => createReadStream(join(folder, name)), { signal });
    };
    return this.receive(pool, volume, { snapshots, wanted: snapshots, refresh: false, feed });
  }

  private async receive(pool: PoolSpec, volume: VolumeSpec, plan: ReceivePlan, origin: Origin = 'outside'): Promise<void> {
    const admit = (staged: string): Promise<void> => this.check.admit(pool, volume, staged, origin);
    await receiveStreams(await this.mounted(pool), this.snapshots, admit, volume, plan);
  }

  private async mounted(pool: PoolSpec): Promise<ZfsPool> {
    await this.open(pool);
    const mounted = mountedPools.get(pool.path);
    invariant(mounted !== undefined, 'an open pool is mounted');
    return mounted;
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
    await rm(`${path}.export`, { force: true });
    await writeFile(`${path}.export`, content, { mode: 0o400, flag: 'wx' });
    await rename(`${path}.export`, path);
  };
  for (const [name, content] of Object.entries(files)) {
    const path = join(directory, name);
    former.push({ path, content: lstatSync(path, { throwIfNoEntry: false })?.isFile() === true ? await readFile(path) : undefined });
    await replace(path, content);
  }
  return async () => {
    for (const { path, content } of former.splice(0)) await replace(path, content);
  };
}
