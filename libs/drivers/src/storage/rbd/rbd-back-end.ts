import { join } from 'node:path';
import { isFalse, isTrue, quote } from '@incus/api/values/go-text.js';
import { Fault, invalid, messageOf } from '@incus/base/fault.js';
import type { Undo } from '@incus/base/undo.js';
import { fileSystemOf } from '../block/file-systems.js';
import { recordUse, wasUsed } from '../block/pool-use.js';
import { succeeded } from '../ceph/ceph-client.js';
import { cephName } from '../ceph/ceph-keys.js';
import { isChanged, requireUnchanged } from '../config/volume-config.js';
import type { PoolAnswer, PoolResources } from '../contract/pools.js';
import type { Config, PoolSpec, VolumeSpec } from '../contract/specs.js';
import { HOLDS } from '../layout/volume-layout.js';
import { type OnProblem, reporting } from '../programs/programs.js';
import type { MountedTrees, TreeBackEnd } from '../trees/back-end.js';
import { commandLine } from '../trees/foreign-objects.js';
import type { ImageVariant } from '../trees/image-cache.js';
import type { Copier } from '../trees/tree-copy.js';
import { removeTree } from '../trees/tree-removal.js';
import type { ForeignObject } from '../trees/trees.js';
import { isPresent } from '../../host/lanes/files.js';
import { checkFormat, FORMAT_KEYS, tryFormat } from './image-format.js';
import { LOCK_OBJECTS } from './image-locks.js';
import { OsdPool } from './osd-pool.js';
import { spaceOf } from './pool-space.js';
import { isStaged, isZombieImage, osdPoolOf, placeholderOf, volumesOfImage } from './rbd-names.js';
import { RbdTrees } from './rbd-trees.js';

/** Set on the placeholder when the OSD pool was created with it. */
const CREATED_POOL = 'incus-ts.created-pool';
const ANSWER_MS = 2_000;
/** The objects that RBD keeps in a pool without images. */
const RBD_OBJECTS = /^rbd_(directory|info|children|trash|trash_purge_schedule|mirror_snapshot_schedule|mirroring|task|lock)$/;

/** Ceph lists the data of a removed image until it has trimmed its snapshots. That of an image in a different pool has one more dot. */
const DATA_OBJECTS = /^rbd_data\.[0-9a-f]+\.[0-9a-f]{16}$/;

/** Pools on an OSD pool of Ceph, which all members share. */
export class RbdBackEnd implements TreeBackEnd {
  readonly showsHeldVolumes = true;

  constructor(
    readonly version: string,
    private readonly copier: Copier,
    private readonly onProblem: OnProblem,
  ) {}

  fill(pool: PoolSpec): Config {
    const { config } = pool;
    const [name, { client }] = [osdPoolOf(pool), new OsdPool(pool)];
    if (config['source'] && config['source'] !== name)
      throw invalid('The "source" and "ceph.osd.pool_name" property must not differ for Ceph OSD storage pools');
    if (cephName(name) !== undefined) throw invalid(`${quote(name)} cannot be the name of an OSD pool. Set ceph.osd.pool_name`);
    return {
      source: name,
      'volatile.initial_source': config['source'] ?? '',
      'ceph.cluster_name': client.cluster,
      'ceph.osd.pg_num': config['ceph.osd.pg_num'] || '32',
      'ceph.osd.pool_name': name,
      'ceph.user.name': client.user,
    };
  }

  async create(pool: PoolSpec, undo: Undo): Promise<Config> {
    // The mount fails if this member's source is not the OSD pool of the others.
    if (await this.hasOtherMembers(pool)) return pool.config;
    const [osd, placeholder] = [new OsdPool(pool), placeholderOf(pool)];
    const images = await osd.list();
    if (images?.includes(placeholder) === true) {
      if (isReused(pool)) return { ...pool.config, 'volatile.pool.pristine': 'false' };
      const what = `Pool '${osd.name}' in cluster '${osd.client.cluster}'`;
      throw invalid(`${what} seems to be in use by another Incus instance. Use 'ceph.osd.force_reuse=true' to force`);
    }
    await checkFormat(pool);
    await recordUse(pool);
    if (images === undefined) {
      await osd.client.ok('ceph', ['osd', 'pool', 'create', osd.name, pool.config['ceph.osd.pg_num'] ?? '32']);
      undo.add('remove the OSD pool', async () => void (await this.removeOsdPool(osd)));
      await osd.client.ok('rbd', ['pool', 'init', osd.name]);
    }
    await osd.create(placeholder, 0);
    undo.add('remove the placeholder', () => osd.remove(placeholder));
    if (images === undefined) await osd.setMeta(placeholder, CREATED_POOL, 'true');
    return { ...pool.config, 'volatile.pool.pristine': 'true' };
  }

  async update(pool: PoolSpec, before: Config): Promise<void> {
    const identity = (config: Config): Config => {
      const { name, client } = new OsdPool({ ...pool, config });
      return { 'ceph.cluster_name': client.cluster, 'ceph.osd.pool_name': name };
    };
    requireUnchanged(identity(before), identity(pool.config), ['ceph.cluster_name', 'ceph.osd.pool_name']);
    if (FORMAT_KEYS.some((key) => isChanged(before, pool.config, key))) await tryFormat(pool);
    if (!isChanged(before, pool.config, 'ceph.user.name')) return;
    const osd = new OsdPool(pool);
    await osd.list().catch((error: unknown) => {
      throw invalid(`Ceph user ${quote(osd.client.user)} cannot use OSD pool ${quote(osd.name)}: ${messageOf(error)}`);
    });
  }

  async mount(pool: PoolSpec, onProblem: OnProblem): Promise<MountedTrees> {
    const trees = RbdTrees.of(pool, this.copier, onProblem);
    await trees.mount();
    await recordUse(pool);
    await reporting(onProblem, `Failed to prepare pool "${pool.name}" for deletions while it is full`, () => trees.parts.osd.makeTrash());
    return { trees, limits: trees, trash: trees.parts.zombies };
  }

  async unmount(pool: PoolSpec): Promise<void> {
    if (await isPresent(join(pool.path, HOLDS))) await RbdTrees.of(pool, this.copier, this.onProblem).unmount();
  }

  resources(pool: PoolSpec): Promise<PoolResources> {
    const osd = new OsdPool(pool);
    return spaceOf(osd.client, pool.config['ceph.osd.data_pool_name'] || osd.name);
  }

  /** It reads, because a full pool holds writes back on every member. */
  async answers(pool: PoolSpec): Promise<PoolAnswer> {
    const { client, name } = new OsdPool(pool);
    try {
      const args = ['stat', `rbd_id.${placeholderOf(pool)}`, `--pool=${name}`];
      return (await client.run('rados', args, { limitMs: ANSWER_MS })).exitCode === 0 ? 'yes' : 'error';
    } catch (error) {
      if (error instanceof Fault && error.kind === 'unavailable') return 'silence';
      throw error;
    }
  }

  requireWritable(pool: PoolSpec): Promise<void> {
    return new OsdPool(pool).requireWritable();
  }

  hasOtherMembers(pool: PoolSpec): Promise<boolean> {
    return Promise.resolve(pool.sharing?.hasOtherMembers() === true);
  }

  imageVariant(pool: PoolSpec, volume: VolumeSpec): ImageVariant {
    const name = fileSystemOf(pool, volume);
    return { name, config: { 'block.filesystem': name } };
  }

  async isMade(pool: PoolSpec): Promise<boolean> {
    return (await wasUsed(pool)) && (await new OsdPool(pool).list())?.includes(placeholderOf(pool)) === true;
  }

  /** Volumes that the database does not know. With `ceph.osd.force_reuse` they are those of the other server. */
  async foreignObjects(pool: PoolSpec): Promise<ForeignObject[]> {
    const osd = new OsdPool(pool);
    const images = isReused(pool) ? [] : ((await osd.list()) ?? []);
    const isUnknown = (image: string): boolean =>
      volumesOfImage(image).some(({ type }) => type !== 'image') && !volumesOfImage(image).some((one) => pool.sharing?.isElsewhere(one));
    return images.filter(isUnknown).map((image) => ({
      name: `RBD image "${osd.spec(image)}"`,
      removal: `${commandLine('rbd', 'snap', 'purge', osd.spec(image))}; ${commandLine('rbd', 'rm', osd.spec(image))}`,
    }));
  }

  /** The unpacked images belong to all members, and go with the last of them. */
  clear(pool: PoolSpec): Promise<void> {
    return this.unmount(pool);
  }

  /** It holds only mount points and records, and nothing is mounted any more. */
  async removeFolder(path: string): Promise<void> {
    if (await isPresent(path)) await removeTree(path);
  }

  async remove(pool: PoolSpec): Promise<void> {
    await this.unmount(pool);
    if (!isReused(pool) && !(await this.hasOtherMembers(pool)) && (await this.isMade(pool))) await this.destroy(pool);
    await this.removeFolder(pool.path);
  }

  /** Several members may do this at once. The OSD pool goes only if it was created for this pool and holds nothing else. */
  private async destroy(pool: PoolSpec): Promise<void> {
    const { osd, zombies } = RbdTrees.of(pool, this.copier, this.onProblem).parts;
    const placeholder = placeholderOf(pool);
    try {
      for (const image of (await osd.list()) ?? []) {
        if (isStaged(image) || volumesOfImage(image).some(({ type }) => type === 'image')) await zombies.retireImage(image);
        else if (isZombieImage(image)) zombies.collectLater(image);
      }
      await zombies.emptied();
      const { id } = (await osd.info(placeholder)) ?? {};
      const isOurs = (object: string): boolean =>
        RBD_OBJECTS.test(object) ||
        DATA_OBJECTS.test(object) ||
        object.startsWith(LOCK_OBJECTS) ||
        [`rbd_id.${placeholder}`, `rbd_header.${id}`, `rbd_object_map.${id}`].includes(object);
      const isOnlyOurs = (await osd.meta(placeholder))[CREATED_POOL] === 'true' && (await osd.objects()).every(isOurs);
      if (!isOnlyOurs || !(await this.removeOsdPool(osd))) await osd.remove(placeholder);
    } catch (error) {
      if (await this.isMade(pool)) throw error;
    }
  }

  /** @returns false when Ceph forbids it, as it does by default. The empty OSD pool then stays. */
  private async removeOsdPool({ client, name }: OsdPool): Promise<boolean> {
    const args = ['osd', 'pool', 'delete', name, name, '--yes-i-really-really-mean-it'];
    const result = await client.run('ceph', args);
    const isForbidden = /Error (EPERM|EACCES)/.test(result.stderr);
    if (isForbidden)
      this.onProblem(`The empty OSD pool ${quote(name)} stays, because Ceph forbids its deletion`, new Error(result.stderr.trim()));
    else succeeded('ceph', args, result);
    return !isForbidden;
  }
}

const isReused = (pool: PoolSpec): boolean => isTrue(pool.config['ceph.osd.force_reuse']) || isFalse(pool.config['volatile.pool.pristine']);
