import { basename, dirname, join } from 'node:path';
import { isFalse } from '@incus/api/values/go-text.js';
import { parseByteSize } from '@incus/api/values/units.js';
import { conflict, Fault } from '@incus/base/fault.js';
import { invariant } from '@incus/base/invariant.js';
import { mountFileSystem } from '../../host/disks/mount.js';
import { commandLine, namesOf } from '../trees/foreign-objects.js';
import { type OnProblem, run } from '../programs/programs.js';
import type { CopySource, VolumeSpec } from '../contract/specs.js';
import { isMountPoint, makePlace, movePlace, removePlace, unmountPlace } from '../block/mounted-places.js';
import type { Copier } from '../trees/tree-copy.js';
import { removeTree } from '../trees/tree-removal.js';
import type { FileTrees, ForeignObject, ForeignSearch } from '../trees/trees.js';
import { settingOf } from '../config/volume-config.js';
import { FOLDERS, FORMER, inSnapshots, type PlacedPool, sourcePath, storedAt } from '../layout/volume-layout.js';
import { chmod, isPresent, readdir, rmdir } from '../../host/lanes/files.js';
import { change, completeStep } from '../../host/lanes/steps.js';
import { matching } from '../trees/matching.js';
import {
  COPY_SNAPSHOT,
  type Dataset,
  datasetPart,
  DELETED,
  firstOf,
  FOREIGN_POLICY,
  IMAGE_SNAPSHOT,
  isBuried,
  KEPT_SNAPSHOT,
  keptAs,
  labelPart,
  listBelow,
  pathOf,
  property,
  randomName,
  rootOf,
  WITH_BOOKMARKS,
  zfs,
} from './datasets.js';
import { cloneChildren, isDelegated, releaseHolds, renameZoned, setZoned } from './delegation.js';
import { loadKey, requirePoolKey } from './encryption.js';
import { describeForeign, foreignDataset, foreignIn, isOwnSnapshot } from './foreign-datasets.js';
import { carryProperties } from './properties.js';
import { transferDataset } from './transfer.js';

/** As in stock Incus: only the daemon mounts volumes. */
const MOUNTING = ['-o', 'mountpoint=legacy', '-o', 'canmount=noauto'];

/** Leaves room in the name of a dataset that is set aside for those of its snapshots. */
const HINT_LENGTH = 48;

/**
 * Trees of one pool as datasets, each mounted on its directory. A snapshot of a volume is one of its dataset. Where its content
 * never was the volume's (copies, imports), and where a restore has left it behind, it is a dataset of its own; so any snapshot can
 * be restored, and none is lost by it.
 */
export class ZfsTrees implements FileTrees {
  readonly clonesAtOnce = true;
  readonly snapshotsAtomically = true;
  /** Whether any dataset may be zoned or have children. Other pools save a command per step. */
  private hasDelegated = false;

  /** Paths of the snapshots that are datasets of their own. */
  private readonly own = new Set<string>();

  constructor(
    protected readonly pool: PlacedPool,
    protected readonly copier: Copier,
    private readonly onProblem: OnProblem,
    /** Finds the trees of another ZFS pool. */
    private readonly treesOf: (pool: PlacedPool) => ZfsTrees | undefined = () => undefined,
  ) {}

  /** Takes note of what is in the pool when it is mounted. */
  remember(datasets: readonly Dataset[]): void {
    for (const { name, isZoned } of datasets) {
      this.hasDelegated ||= isZoned;
      const path = pathOf(this.pool, name);
      if (path !== undefined && inSnapshots(this.pool, path) && !name.includes('@')) this.own.add(path);
    }
  }

  /** Marks datasets as managed by containers. */
  async delegate(datasets: readonly string[]): Promise<void> {
    this.hasDelegated ||= datasets.length > 0;
    await setZoned(datasets, true);
  }

  async hasChildren(path: string): Promise<boolean> {
    return this.hasDelegated && (await listBelow(datasetPart(await this.find(path)), 'filesystem,volume')).length > 1;
  }

  /** Whether a snapshot in this directory is a dataset of its own. */
  hasOwnSnapshots(folder: string): boolean {
    return [...this.own].some((path) => path.startsWith(`${folder}/`));
  }

  async make(path: string, volume?: VolumeSpec): Promise<void> {
    const blockSize = parseByteSize(settingOf(this.pool, volume, 'zfs.blocksize'));
    const options = blockSize > 0 ? ['-o', `recordsize=${blockSize}`] : [];
    await zfs('create', '-p', ...MOUNTING, ...options, this.datasetOf(path));
    await this.mount(path);
    await chmod(path, 0o700);
  }

  makeApart(path: string, volume?: VolumeSpec): Promise<void> {
    return this.make(path, volume);
  }

  async copy(source: CopySource, path: string, signal: AbortSignal, volume?: VolumeSpec): Promise<void> {
    const from = sourcePath(source);
    signal.throwIfAborted();
    if (source.pool.path === this.pool.path) return this.clone(from, path, signal);
    const other = source.pool.driver === this.pool.driver ? this.treesOf(source.pool) : undefined;
    if (other === undefined) {
      await this.make(path, volume);
      return this.copier.copy(from, path, { signal });
    }
    await other.withSnapshot(from, (snapshot) => this.receive(snapshot, path, signal));
  }

  async clone(from: string, path: string, signal: AbortSignal): Promise<void> {
    signal.throwIfAborted();
    await this.withSnapshot(from, async (snapshot) => {
      if (this.isCloned) return this.cloneSnapshot(snapshot, path);
      // An operator may want copies that share nothing with their source, or nothing but the image that both were made of.
      const base = this.pool.config['zfs.clone_copy'] === 'rebase' ? await this.imageOf(snapshot) : undefined;
      await this.receive(snapshot, path, signal, base);
    });
  }

  async cloneBriefly(from: string, path: string, signal: AbortSignal): Promise<void> {
    signal.throwIfAborted();
    await this.withSnapshot(from, (snapshot) => this.cloneSnapshot(snapshot, path));
  }

  async cloneImage(image: string, path: string, signal: AbortSignal): Promise<void> {
    signal.throwIfAborted();
    const snapshot = `${this.datasetOf(image)}@${IMAGE_SNAPSHOT}`;
    if ((await firstOf(snapshot)) === undefined) {
      await this.flush(image);
      await this.takeOnce(snapshot);
    }
    await this.cloneSnapshot(snapshot, path);
  }

  async freeze(source: CopySource, path: string): Promise<boolean> {
    const target = keptAs(this.pool, path);
    const isOwn = source.pool.path === this.pool.path && !('snapshot' in source.from);
    if (!isOwn || target.kind !== 'snapshot' || !target.native.startsWith(`${this.datasetOf(sourcePath(source))}@`)) return false;
    await this.flush(sourcePath(source));
    await zfs('snapshot', '-r', target.native);
    await makePlace(path);
    return true;
  }

  async seal(path: string): Promise<void> {
    const dataset = await this.find(path);
    // Those of stock Incus' images stay as they are: nobody writes to them either.
    if (dataset.includes('@') || keptAs(this.pool, path).kind === 'tree') return;
    await zfs('set', 'readonly=on', dataset);
  }

  /** A snapshot of ZFS never changes: a clone takes its place, and it waits aside for `disown`. */
  async rewrite(path: string, work: (path: string) => Promise<void>): Promise<void> {
    const kept = keptAs(this.pool, path);
    invariant(kept.kind === 'snapshot', 'only snapshots are rewritten');
    await this.hide(path);
    if (!this.own.has(path)) await this.cloneDataset(kept.native, kept.own);
    this.own.add(path);
    await zfs('set', 'readonly=off', kept.own);
    await this.mountNew(path);
    await work(path);
    await this.hide(path);
    await zfs('set', 'readonly=on', kept.own);
    if ((await firstOf(kept.native)) !== undefined)
      await zfs('rename', kept.native, kept.native.replace('@snapshot-', `@${KEPT_SNAPSHOT}`));
  }

  async reach(path: string): Promise<void> {
    if (!(await isMountPoint(path))) await this.mount(path);
  }

  /** Mounts what belongs to a path, which is made where it is missing. */
  async mount(path: string, volume?: VolumeSpec): Promise<void> {
    return this.mountDataset(await this.find(path), path, volume);
  }

  /** As {@link mount}, for a dataset that was just cloned or received. */
  mountNew(path: string): Promise<void> {
    return this.mount(path);
  }

  async mountDataset(name: string, path: string, _volume?: VolumeSpec): Promise<void> {
    await makePlace(path);
    try {
      await mountFileSystem(name, path, 'zfs');
    } catch (error) {
      if (!(await loadKey(name))) throw error;
      await mountFileSystem(name, path, 'zfs');
    }
  }

  /** Options for the clones and copies of a dataset. */
  optionsFor(_source: string): Promise<readonly string[]> {
    return Promise.resolve(MOUNTING);
  }

  /** Before a snapshot: writes out what ZFS has not seen yet. */
  protected flush(_path: string): Promise<void> {
    return Promise.resolve();
  }

  /** Gives a received dataset our properties, and mounts it. */
  async adopt(path: string): Promise<void> {
    const dataset = this.datasetOf(path);
    const found = await listBelow(dataset, 'filesystem,volume');
    this.remember(found);
    await zfs('set', ...(await this.optionsFor(dataset)).filter((option) => option !== '-o'), dataset);
    if (found.length > 1) await this.delegate([dataset]);
    await this.mountNew(path);
  }

  /** Takes off what {@link mount} has put at a path and below. */
  hide(path: string): Promise<void> {
    return unmountPlace(path);
  }

  async move(from: string, to: string, volume?: VolumeSpec): Promise<void> {
    const [source, target] = [keptAs(this.pool, from), keptAs(this.pool, to)];
    if (source.kind === 'snapshots' && target.kind === 'snapshots') return this.moveSnapshots(from, to);
    const dataset = await this.find(from);
    await this.hide(from);
    const isNative = dataset.includes('@');
    if (source.kind === 'tree') await this.unmountSnapshots(from);
    const name =
      target.kind === 'snapshot' ? (isNative ? `${dataset.split('@')[0]}@${target.native.split('@')[1]}` : target.own) : this.datasetOf(to);
    try {
      await (isNative ? zfs('rename', '-r', dataset, name) : this.rename(dataset, name));
    } catch (error) {
      if (source.kind === 'tree') await this.mount(from);
      throw error;
    }
    if (this.own.delete(from) || (target.kind === 'snapshot' && !isNative)) this.own.add(to);
    await movePlace(from, to);
    // Snapshots are mounted on demand.
    if (target.kind === 'tree') await this.mount(to, volume ?? storedAt(this.pool, to) ?? storedAt(this.pool, from));
    if (dirname(from) === join(this.pool.path, FORMER)) await this.dropDoubles(to);
  }

  async foreignObjects(paths: readonly string[], { restored, setsAside = false }: ForeignSearch): Promise<ForeignObject[]> {
    if (setsAside) return [];
    const names = new Set<string>();
    for (const path of paths) names.add(await this.find(path));
    const base = restored !== undefined && this.isCloned ? await this.find(restored) : undefined;
    // Before the snapshot is copied, so that no plaintext reaches the disk.
    if (restored !== undefined) for (const name of names) await requirePoolKey(this.pool, name);
    const keeping = commandLine('zfs', 'set', `${FOREIGN_POLICY}=keep`, rootOf(this.pool));
    const objects: ForeignObject[] = [];
    for (const name of names) {
      const dataset = datasetPart(name);
      if (name !== dataset && names.has(dataset)) continue;
      if (restored === undefined && (await this.isDelegated(dataset))) continue;
      const listed = await listBelow(dataset, WITH_BOOKMARKS);
      const since = listed.find((one) => one.name === base)?.txg ?? 0;
      const isAffected = (one: Dataset): boolean => one.txg > since && (name === dataset || labelPart(one.name) === labelPart(name));
      // The operator gave these a name of ours.
      const lookAlikes = await matching(
        listed,
        async (one) => one.name.includes('@') && isAffected(one) && !one.isDoomed && (await this.lacksPlace(one.name)),
      );
      objects.push(...lookAlikes.map((one) => foreignDataset(one.name)));
      const found = foreignIn(this.pool, listed, since).filter((one) => name === dataset || isAffected(one));
      if (found.length === 0 || (await this.keepsForeign())) continue;
      objects.push(...(await describeForeign(this.pool, listed, found)).map((one) => ({ ...one, keeping })));
    }
    return objects;
  }

  async asForeign(path: string): Promise<ForeignObject[]> {
    const name = await firstOf(await this.find(path));
    return name === undefined || (await this.isDelegated(datasetPart(name))) ? [] : [foreignDataset(name)];
  }

  async carrySettings(former: string, path: string): Promise<void> {
    const [before, dataset] = [await this.find(former), await this.find(path)];
    await requirePoolKey(this.pool, before);
    await carryProperties(before, dataset);
    // A restored dataset takes over the snapshots and holds that the container has left.
    if ((await this.isDelegated(before)) && (await property(dataset, 'type')) === 'filesystem') await this.delegate([dataset]);
  }

  private async isDelegated(dataset: string): Promise<boolean> {
    return this.hasDelegated && (await firstOf(dataset)) !== undefined && isDelegated(this.pool, dataset);
  }

  private async keepsForeign(): Promise<boolean> {
    return (await property(rootOf(this.pool), FOREIGN_POLICY)) === 'keep';
  }

  /**
   * The objects that keep a dataset from being destroyed. The snapshots, bookmarks and holds of a delegated one are its content, and its
   * holds are released here: otherwise a container could keep its space in use after it is deleted.
   */
  private async blockersOf(dataset: string, listed: readonly Dataset[]): Promise<Dataset[]> {
    const foreign = foreignIn(this.pool, listed);
    if (foreign.length === 0 || !(await this.isDelegated(dataset)) || (await this.keepsForeign())) return foreign;
    await releaseHolds(dataset);
    return (await listBelow(dataset, 'snapshot')).filter(({ isHeld }) => isHeld);
  }

  /** Whether copies within the pool are clones, and so a restored volume takes over the older snapshots. */
  private get isCloned(): boolean {
    const wish = this.pool.config['zfs.clone_copy'] ?? '';
    return !isFalse(wish) && wish !== 'rebase';
  }

  private async lacksPlace(snapshot: string): Promise<boolean> {
    const place = pathOf(this.pool, snapshot);
    return place !== undefined && !(await isPresent(place));
  }

  async discard(path: string): Promise<void> {
    if (!(await isPresent(path))) return;
    const dataset = await this.find(path);
    const origin = this.own.has(path) ? await property(dataset, 'origin') : '';
    await this.hide(path);
    if (dirname(path) === join(this.pool.path, FORMER)) await this.rescueSnapshots(path, dataset);
    else if (!dataset.includes('@')) await this.giveBack(path, dataset);
    await (dataset.includes('@') ? this.destroySnapshot(dataset) : this.destroy(dataset));
    // A staged path without a dataset is a plain directory.
    if ((await readdir(path)).length === 0) await rmdir(path);
    else await removeTree(path);
    if (origin.includes(`@${KEPT_SNAPSHOT}`)) await this.destroySnapshot(origin);
    // The directory of a volume's snapshots goes with the last of them.
    if (this.own.delete(path) && !this.hasOwnSnapshots(dirname(path))) await this.destroy(dirname(dataset));
  }

  /** The dataset at a path, or the snapshot of one. */
  async find(path: string): Promise<string> {
    const kept = keptAs(this.pool, path);
    if (kept.kind === 'tree') return kept.dataset;
    if (kept.kind === 'snapshots' || this.own.has(path)) return kept.own;
    const volume = join(dirname(dirname(path)).replace(/-snapshots$/, ''), basename(dirname(path)));
    return (await isPresent(this.formerOf(volume))) ? kept.former : kept.native;
  }

  /** Where the former content of a volume waits for the end of a restore. */
  private formerOf(volume: string): string {
    return join(this.pool.path, FORMER, `${basename(dirname(volume))}.${basename(volume)}`);
  }

  /** Removes a dataset with its snapshots. One that has clones or foreign objects is set aside as long as those exist. */
  async destroy(dataset: string): Promise<void> {
    const listed = await listBelow(dataset, WITH_BOOKMARKS);
    const foreign = await this.blockersOf(dataset, listed);
    if (foreign.length > 0) return this.bury(dataset, foreign);
    const result = listed.length === 0 ? undefined : await patiently(['zfs', 'destroy', '-r', dataset]);
    if (result?.includes('does not exist') === true) return;
    if (result !== undefined) {
      if (!result.includes('dependent clones')) throw new Fault('internal', `Failed to remove dataset "${dataset}": ${result}`);
      return this.bury(dataset, []);
    }
    const buried = datasetPart(listed[0]?.origin ?? '');
    if (isBuried(this.pool, buried)) await this.unearth(buried);
  }

  private async destroySnapshot(snapshot: string): Promise<void> {
    const result = await patiently(['zfs', 'destroy', '-r', snapshot]);
    // The snapshots of a refresh that is undone go with the new content.
    if (result === undefined || /could not find any snapshots|does not exist/.test(result)) return;
    const isHeld = async (): Promise<boolean> =>
      (await listBelow(datasetPart(snapshot), 'snapshot')).some((one) => one.isHeld && labelPart(one.name) === labelPart(snapshot));
    if (!result.includes('dependent clones') && !(await isHeld()))
      throw new Fault('internal', `Failed to remove snapshot "${snapshot}": ${result}`);
    const aside = `${snapshot.split('@')[0]}@deleted-${randomName()}`;
    await zfs('rename', '-r', snapshot, aside);
    // It goes with the last of its clones and holds.
    await zfs('destroy', '-r', '-d', aside);
  }

  private async bury(dataset: string, foreign: readonly Dataset[]): Promise<void> {
    const [first = '', kind = '', name = ''] = dataset.slice(rootOf(this.pool).length + 1).split('/');
    // A former content is called by its volume. What lies among those is taken for a restore that did not end.
    const called = first !== DELETED ? first : kind === FORMER.slice(1) ? name : kind;
    const folder = Object.values(FOLDERS).find((one) => called.startsWith(one)) ?? FOLDERS.custom;
    // The operator finds it by the volume's name.
    const hint = foreign.length === 0 ? '' : `${basename(dataset).replace(`${folder}.`, '').slice(0, HINT_LENGTH)}-`;
    const grave = join(rootOf(this.pool), DELETED, folder, `${hint}${randomName()}`);
    await this.rename(dataset, grave);
    await zfs('set', 'reservation=none', 'refreservation=none', grave);
    const snapshots = await listBelow(grave, 'snapshot');
    // With no foreign objects found, all other snapshots are those of a container.
    const isOurs = (one: Dataset): boolean => isOwnSnapshot(this.pool, one) || foreign.length === 0;
    for (const { name } of snapshots.filter(isOurs)) await zfs('destroy', '-d', name);
    if (foreign.length > 0)
      this.onProblem(`ZFS dataset "${dataset}" was set aside as "${grave}"`, conflict(`It has foreign objects: ${namesOf(foreign)}`));
  }

  /** Removes what was kept for clones and foreign objects that are gone, and what that was a clone of. */
  async unearth(buried: string): Promise<void> {
    const below = await listBelow(buried, WITH_BOOKMARKS);
    if (below.length === 0 || below.some(({ clones }) => clones.some((clone) => !clone.startsWith(`${buried}/`)))) return;
    if ((await this.blockersOf(buried, below)).length === 0) await this.destroy(buried);
  }

  protected datasetOf(path: string): string {
    const kept = keptAs(this.pool, path);
    return kept.kind === 'tree' ? kept.dataset : kept.own;
  }

  private async rename(from: string, to: string): Promise<void> {
    await (this.hasDelegated ? renameZoned(from, to) : zfs('rename', '-p', from, to));
  }

  /** Runs `work` with a snapshot of what lies at a path; one that is made for it goes afterwards, or with its last clone. */
  async withSnapshot(path: string, work: (snapshot: string) => Promise<void>): Promise<void> {
    const dataset = await this.find(path);
    if (dataset.includes('@')) return work(dataset);
    const snapshot = `${dataset}@${COPY_SNAPSHOT}${randomName()}`;
    await this.flush(path);
    await zfs('snapshot', '-r', snapshot);
    try {
      await work(snapshot);
    } finally {
      await zfs('destroy', '-r', '-d', snapshot);
    }
  }

  async cloneSnapshot(snapshot: string, path: string): Promise<void> {
    await makePlace(path);
    await this.cloneDataset(snapshot, this.datasetOf(path));
    await this.mountNew(path);
  }

  private async cloneDataset(snapshot: string, target: string, ...options: readonly string[]): Promise<void> {
    await zfs('clone', '-p', ...(await this.optionsFor(snapshot)), ...options, snapshot, target);
    if (this.hasDelegated) await cloneChildren(snapshot, target);
  }

  /** The snapshot of the image that a container was made of. */
  private async imageOf(snapshot: string): Promise<string | undefined> {
    const origin = await property(snapshot.split('@')[0] ?? '', 'origin');
    return origin.endsWith(`@${IMAGE_SNAPSHOT}`) ? origin : undefined;
  }

  private async receive(snapshot: string, path: string, signal: AbortSignal, base?: string): Promise<void> {
    const dataset = this.datasetOf(path);
    await makePlace(path);
    await transferDataset(snapshot, dataset, signal, { base });
    await zfs('destroy', '-r', `${dataset}@${labelPart(snapshot)}`);
    await this.adopt(path);
  }

  /** Two launches may want the first clone of an image at once. */
  private async takeOnce(snapshot: string): Promise<void> {
    const { exitCode, stderr } = await run(['zfs', 'snapshot', snapshot]);
    if (exitCode !== 0 && !stderr.includes('already exists')) throw new Fault('internal', `Failed to make "${snapshot}": ${stderr.trim()}`);
  }

  private async unmountSnapshots(volume: string): Promise<void> {
    const folder = dirname(volume);
    if (Object.values(FOLDERS).includes(basename(folder))) await this.hide(join(`${folder}-snapshots`, basename(volume)));
  }

  /** The snapshots of a renamed volume went with it, those that are datasets of their own did not. */
  private async moveSnapshots(from: string, to: string): Promise<void> {
    await this.hide(from);
    const [source, target] = [this.datasetOf(from), this.datasetOf(to)];
    if (this.hasOwnSnapshots(from)) await this.rename(source, target);
    for (const path of this.own) {
      if (!path.startsWith(`${from}/`)) continue;
      this.own.delete(path);
      this.own.add(join(to, basename(path)));
    }
    await completeStep(change.rename(from, to));
  }

  /**
   * A restore is finished: the snapshots that the former content holds become those of the volume. All up to the one that was
   * restored go back by a promotion, younger ones become datasets of their own.
   */
  private async rescueSnapshots(path: string, former: string): Promise<void> {
    const [folder = '', ...name] = basename(path).split('.');
    const volume = this.datasetOf(join(this.pool.path, folder, name.join('.')));
    const places = join(this.pool.path, `${folder}-snapshots`, name.join('.'));
    await this.hide(places);
    await promote(volume, former);
    for (const { name: snapshot } of await listBelow(former, 'snapshot')) {
      const own = snapshot.split(`${former}@snapshot-`)[1];
      if (own === undefined || !(await isPresent(join(places, own)))) continue;
      // A refresh has sent it again.
      if ((await firstOf(`${volume}@${labelPart(snapshot)}`)) !== undefined) continue;
      await this.cloneDataset(snapshot, this.datasetOf(join(places, own)), '-o', 'readonly=on');
      this.own.add(join(places, own));
    }
  }

  /** A restore that is undone may have taken snapshots with it. */
  private async giveBack(path: string, volume: string): Promise<void> {
    const former = this.formerOf(path);
    if (!(await isPresent(former))) return;
    await promote(this.datasetOf(former), volume);
  }

  /** Snapshots that became datasets of their own for a restore that was undone, and the places of those that a refresh brought. */
  private async dropDoubles(volume: string): Promise<void> {
    const places = join(`${dirname(volume)}-snapshots`, basename(volume));
    if (!(await isPresent(places))) return;
    for (const name of await readdir(places)) {
      const place = join(places, name);
      const kept = keptAs(this.pool, place);
      if (kept.kind !== 'snapshot') continue;
      const isNative = (await firstOf(kept.native)) !== undefined;
      if (!isNative && !this.own.has(place)) await removePlace(place);
      if (!isNative || !this.own.has(place)) continue;
      await this.hide(place);
      await this.destroy(kept.own);
      this.own.delete(place);
    }
  }
}

/** A clone of `source` and its children take over the snapshots that they were made of. Safe to repeat. */
async function promote(clone: string, source: string): Promise<void> {
  for (const { name, origin } of await listBelow(clone, 'filesystem,volume'))
    if (datasetPart(origin) === source + name.slice(clone.length)) await zfs('promote', name);
}

/** How often to retry a busy dataset, and the pause between attempts in milliseconds. */
const TRIES = 20;
const PAUSE_MS = 250;

/**
 * Retries a command while the dataset is busy: a mount in a different namespace disappears a moment later.
 * @returns what it complained about; undefined when it worked.
 */
async function patiently(argv: readonly [string, ...string[]]): Promise<string | undefined> {
  for (let tries = 1; ; tries++) {
    const { exitCode, stderr } = await run(argv);
    if (exitCode === 0) return undefined;
    if (!stderr.includes('busy') || tries === TRIES) return stderr.trim().replaceAll('\n', ' ');
    await new Promise((resolve) => setTimeout(resolve, PAUSE_MS));
  }
}
