import { dirname, join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import { z } from 'zod';
import { APPLY_KEYS } from '@incus/api/server/apply.js';
import { isHostDataDisk } from '@incus/api/server/stack.js';
import { isTrue, quote } from '@incus/api/values/go-text.js';
import { replaceFile } from '@incus/cluster/runtime/log/files.js';
import {
  findInstance,
  findInstanceById,
  type InstanceRecord,
  listInstancesOfMember,
} from '@incus/db/repositories/instances/instances.repository.js';
import { findStack, findStackById } from '@incus/db/repositories/stacks/stacks.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { ifPresent, readSmallFile } from '@incus/drivers/host/files/if-present.js';
import { bootId } from '@incus/drivers/host/kernel/boot.js';
import { isPresent, realpath } from '@incus/drivers/host/lanes/files.js';
import { fstabMountPoints, mountOf } from '@incus/drivers/host/lanes/mount-table.js';
import { orLate } from '@incus/drivers/host/lanes/unless-late.js';
import { isWithin } from '@incus/drivers/instance/guest-links.js';
import { Settings } from '../../../core/config/settings.js';
import { Log } from '../../../core/log.js';
import { Loop } from '../../../core/loop.js';
import { type ThisMember, ThisMemberOf } from '../../../core/member/this-member.js';
import { StoreOf } from '../../../core/store.port.js';
import type { DeviceEntry } from '../../core/device-selectors.js';
import { InstanceRuntime } from '../../core/instance-runtime.js';
import { attachedDisks, isDiskRequired } from '../../devices/disk/disk-selectors.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';

/** An administrator creates this file in a directory that is no longer a mount point. */
const NO_MOUNT_FILE = '.incus-no-mount';

const Known = z.object({
  /** The mount points that have held the source of a disk. */
  mounts: z.array(z.string()),
  /** `owner` is the UUID of an instance, or the ID of a stack. With `boot`, the path is not expected to outlive that boot of the host. */
  sources: z.array(z.object({ owner: z.union([z.string(), z.number()]), path: z.string(), boot: z.string().optional() })),
});
type Known = z.infer<typeof Known>;
type Owner = Known['sources'][number]['owner'];

/** An optional disk that creates nothing is left out while its source is missing. */
const hostDisks = ({ expandedDevices }: InstanceRecord): DeviceEntry[] =>
  attachedDisks(expandedDevices).filter(([, disk]) => isHostDataDisk(disk) && (isDiskRequired(disk) || isTrue(disk['source.create'])));

/** A stack outlives the instances of its services. */
function ownersOf(view: View, { project, config }: InstanceRecord): Owner[] {
  const set = /\/(\S+) /.exec(config[APPLY_KEYS.set] ?? '')?.[1];
  const stack = set === undefined ? undefined : findStack(view, project, set);
  return [config['volatile.uuid'], stack?.id].filter((owner) => owner !== undefined);
}

const endsWithBoot = (path: string): boolean => isWithin(path, '/tmp') || /^(dev)?tmpfs$|^ramfs$/.test(mountOf(path)?.type ?? '');

/** The nearest path at or above this one that exists, without links. */
const existingPart = async (path: string): Promise<string> => (await ifPresent(realpath(path))) ?? existingPart(dirname(path));

/** As {@link KnownPaths.whyUnmounted}. @param known Mount points beside those of `/etc/fstab`. */
export async function whyUnmounted(given: string, known: readonly string[] = []): Promise<string | undefined> {
  const path = await existingPart(given);
  // The kernel mounts such a share when a program opens it.
  if (mountOf(path)?.type === 'autofs') return undefined;
  const unmounted = [...known, ...fstabMountPoints()].filter((point) => isWithin(path, point) && mountOf(point)?.mountPoint !== point);
  for (const point of unmounted) {
    const file = join(point, NO_MOUNT_FILE);
    if (!(await isPresent(file)))
      return `${quote(point)} is not mounted. Mount it. If it is no longer a mount point, create the file ${quote(file)}`;
  }
  return undefined;
}

/**
 * Remembers the host paths with which instances have run, and the file systems that held them. Without that, a start
 * cannot tell a new directory from one on a share that is not mounted.
 */
@Injectable()
export class KnownPaths {
  private known: Known = { mounts: [], sources: [] };
  private readonly file: string;
  private readonly noting = new Set<Promise<void>>();
  private readonly saving = new Loop(
    () => replaceFile(this.file, JSON.stringify(this.known)),
    (err) => this.log.error({ err }, 'could not record the host paths of instances'),
  );

  constructor(
    @StoreOf private readonly store: Store,
    @Settings settings: Settings,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @Log private readonly log: Log,
  ) {
    this.file = join(settings.paths.databases, 'host-paths.json');
  }

  async start(): Promise<void> {
    const stored = this.read();
    const own = this.store.readNow((view) => listInstancesOfMember(view, this.thisMember.id));
    const uuids = new Set(own.map(({ config }) => config['volatile.uuid']));
    const exists = (owner: Owner): boolean =>
      typeof owner === 'string' ? uuids.has(owner) : this.store.readNow((view) => findStackById(view, owner)) !== undefined;
    if (stored !== undefined) this.known = { ...stored, sources: stored.sources.filter(({ owner }) => exists(owner)) };
    // Without the file, each instance that has ever run is taken to have had its paths.
    else await Promise.all(own.filter(({ lastUsedAt }) => lastUsedAt !== undefined).map((instance) => this.note(instance)));
    this.runtime.onArrival = (id) => {
      const instance = this.store.readNow((view) => findInstanceById(view, id));
      if (instance?.lastUsedAt !== undefined) void this.note(instance);
    };
    this.runtime.onChange((id) => {
      const instance = this.runtime.isRunning(id) ? this.store.readNow((view) => findInstanceById(view, id)) : undefined;
      if (instance !== undefined) void this.note(this.runtime.asRun(instance));
    });
  }

  async stop(): Promise<void> {
    await Promise.all(this.noting);
    await this.saving.stop();
  }

  /** Records the paths of an instance that runs or has run. It never rejects. */
  note(instance: InstanceRecord): Promise<void> {
    const noted = Promise.all(hostDisks(instance).map(([, { source = '' }]) => this.noteSource(instance, source)))
      .then((changes) => (changes.includes(true) ? this.saving.now() : undefined))
      .catch((err: unknown) => this.log.warn({ err, instance: instance.name }, 'could not record the host paths of an instance'))
      .finally(() => this.noting.delete(noted));
    this.noting.add(noted);
    return noted;
  }

  async noteNamed(project: string, name: string): Promise<void> {
    const instance = this.store.readNow((view) => findInstance(view, project, name));
    if (instance !== undefined) await this.note(instance);
  }

  /** @returns Why a start would not find the data that a disk had, and the way out. Undefined: it would. */
  async whyMissing(instance: InstanceRecord): Promise<string | undefined> {
    for (const [name, disk] of hostDisks(instance)) {
      const { source = '' } = disk;
      await Promise.all(this.noting);
      // The start itself reports a source that it cannot access.
      const [answer] = await Promise.allSettled([orLate(source, () => this.problemOf(instance, disk))]);
      if (answer.status === 'fulfilled' && answer.value !== undefined && answer.value !== 'late')
        return `Failed to start device ${quote(name)}: Missing source path ${quote(source)} for disk ${quote(name)}${answer.value}`;
    }
    return undefined;
  }

  /** @returns The end of the message, which begins as that of Incus. */
  private async problemOf(instance: InstanceRecord, disk: ConfigMap): Promise<string | undefined> {
    const { source = '' } = disk;
    const unmounted = await this.whyUnmounted(source);
    if (unmounted !== undefined) return `: ${unmounted}`;
    const hasExisted = this.ownersOf(instance).some((owner) => this.has(owner, source));
    if (!hasExisted || (await isPresent(source))) return undefined;
    return isTrue(disk['source.create']) ? '. It has existed before. Bring it back, or create it to begin with an empty directory' : '';
  }

  /** @returns Why the file system of a path is not there, and the way out. Undefined: it is. */
  whyUnmounted(path: string): Promise<string | undefined> {
    return whyUnmounted(path, this.known.mounts);
  }

  /** Remembers the file system of a path that no instance mounts. */
  async noteMount(path: string): Promise<void> {
    const { mountPoint = '/' } = mountOf(await existingPart(path)) ?? {};
    if (mountPoint === '/' || this.known.mounts.includes(mountPoint)) return;
    this.known.mounts.push(mountPoint);
    await this.saving.now();
  }

  /** @returns Whether that was news. */
  private async noteSource(instance: InstanceRecord, source: string): Promise<boolean> {
    const found = await orLate(source, existingPart);
    const real = found === 'late' ? source : found;
    const { mountPoint = '/' } = mountOf(real) ?? {};
    const mounts = mountPoint === '/' || this.known.mounts.includes(mountPoint) ? [] : [mountPoint];
    const owners = this.ownersOf(instance).filter((owner) => !this.has(owner, source));
    this.known.mounts.push(...mounts);
    this.known.sources = [
      ...this.known.sources.filter(({ owner, path }) => path !== source || !owners.includes(owner)),
      ...owners.map((owner) => ({ owner, path: source, ...(endsWithBoot(real) && { boot: bootId() }) })),
    ];
    return mounts.length > 0 || owners.length > 0;
  }

  private has(owner: Owner, path: string): boolean {
    return this.known.sources.some((one) => one.owner === owner && one.path === path && (one.boot === undefined || one.boot === bootId()));
  }

  private ownersOf(instance: InstanceRecord): Owner[] {
    return this.store.readNow((view) => ownersOf(view, instance));
  }

  private read(): Known | undefined {
    try {
      const text = readSmallFile(this.file);
      return text === undefined ? undefined : Known.parse(JSON.parse(text));
    } catch (err) {
      this.log.warn({ err, file: this.file }, 'could not read the recorded host paths; recording them again');
      return undefined;
    }
  }
}
