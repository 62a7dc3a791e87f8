import { basename, dirname, join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import { findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { isFileEntry } from '@incus/drivers/host/devices/udev-files.js';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import { type FSWatcher, watch } from '@incus/drivers/host/lanes/blocking.js';
import { readdir, stat, type Stats } from '@incus/drivers/host/lanes/files.js';
import { orLate } from '@incus/drivers/host/lanes/unless-late.js';
import { isLaneFault } from '@incus/drivers/host/lanes/lane.js';
import { lanes } from '@incus/drivers/host/lanes/lanes.js';
import { Settings } from '../../core/config/settings.js';
import { Log } from '../../core/log.js';
import { Loop } from '../../core/loop.js';
import { StoreOf } from '../../core/store.port.js';
import { awaitedDevices } from '../devices/host/device-nodes.js';
import { LiveUpdate } from './live-update.service.js';
import { InstanceRuntime } from '../core/instance-runtime.js';

/** The optional device nodes of an instance, or directories of them, and their state at the last check. */
interface Awaited {
  readonly paths: readonly string[];
  seen: string | undefined;
}

/** Events within this many milliseconds cause one check. */
const SETTLE_MS = 20;
/** For paths on other disks than the system's. A watch would be set by this thread, which must not wait for them. */
const POLL_MS = 5_000;

/**
 * Hotplugs device nodes of the host into running instances that have optional devices (`required=false`). An inotify event only triggers a
 * check of what exists now.
 */
@Injectable()
export class DeviceMonitor {
  private readonly awaited = new Map<number, Awaited>();
  /** By directory: the nearest existing ancestor of each device node. */
  private readonly watchers = new Map<string, FSWatcher>();
  private readonly checks = new Loop(
    () => this.look(),
    (err) => this.log.error({ err }, 'could not check the devices of the host'),
  );
  private stopWatching: () => void = () => undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(InstanceRuntime) private readonly runtime: InstanceRuntime,
    @Inject(LiveUpdate) private readonly live: LiveUpdate,
    @Log private readonly log: Log,
    @Settings private readonly settings: Settings,
  ) {}

  start(): void {
    this.stopWatching = this.runtime.onChange((id) => this.follow(id));
    for (const id of this.runtime.runningIds()) this.follow(id);
  }

  stop(): void {
    this.stopWatching();
    this.checks.cancel();
    this.awaited.clear();
    this.watchOnly(new Set());
  }

  private follow(id: number): void {
    const instance = this.runtime.isRunning(id) ? this.store.readNow((view) => findInstanceById(view, id)) : undefined;
    const paths = instance === undefined ? [] : awaitedDevices(instance.expandedDevices, this.settings.paths.hardware);
    const known = this.awaited.get(id)?.paths ?? [];
    if (paths.join('\0') === known.join('\0')) return;
    // Check once even without an event, because a device may have changed during the start.
    if (paths.length > 0) this.awaited.set(id, { paths, seen: undefined });
    else this.awaited.delete(id);
    this.checks.after(SETTLE_MS);
  }

  /** Forces an update: the device may be gone again, but an instance that was updated in between still has it. */
  private changed(path: string): void {
    const concerned = [...this.awaited.values()].filter(({ paths }) =>
      paths.some((awaited) => awaited === path || awaited.startsWith(`${path}/`) || isEntryOf(awaited, path)),
    );
    for (const awaited of concerned) awaited.seen = undefined;
    if (concerned.length > 0) this.checks.after(SETTLE_MS);
  }

  private async look(): Promise<void> {
    await this.watchDirectories();
    for (const [id, awaited] of this.awaited) {
      const identities = await Promise.all(awaited.paths.map((path) => orLate(path, identityOf)));
      const isLate = identities.includes('late');
      if (isLate) this.checks.after(POLL_MS);
      if (isLate || identities.join() === awaited.seen || this.awaited.get(id) !== awaited) continue;
      awaited.seen = identities.join();
      this.runtime
        .exclusive(id, 'update', () => this.live.refresh(id))
        .catch((error: unknown) => this.log.error({ err: error, instance: id }, 'could not apply device changes of the host'));
    }
  }

  /** Repeats until no new directory has appeared between finding a directory and watching it. */
  private async watchDirectories(): Promise<void> {
    for (;;) {
      const paths = new Set([...this.awaited.values()].flatMap((awaited) => awaited.paths));
      const found = await Promise.all([...paths].map((path) => orLate(path, watchedDirectory)));
      // stop() may have run during the wait.
      if (this.awaited.size === 0) return void this.watchOnly(new Set());
      const directories = found.flatMap((directory) => (directory === undefined || directory === 'late' ? [] : [directory]));
      if (directories.length < found.length) this.checks.after(POLL_MS);
      if (!this.watchOnly(new Set(directories))) return;
    }
  }

  /** @returns Whether a watch has begun */
  private watchOnly(wanted: ReadonlySet<string>): boolean {
    for (const [directory, watcher] of this.watchers) {
      if (wanted.has(directory)) continue;
      watcher.close();
      this.watchers.delete(directory);
    }
    return [...wanted].filter((directory) => !this.watchers.has(directory) && this.watchDirectory(directory)).length > 0;
  }

  private watchDirectory(directory: string): boolean {
    try {
      const watcher = watch(directory, { persistent: false }, (event, name) => {
        // `change` events fire for every write to a device.
        if (event === 'rename') this.changed(name === null || name === basename(directory) ? directory : join(directory, name));
      });
      watcher.on('error', () => this.checks.after(SETTLE_MS));
      this.watchers.set(directory, watcher);
      return true;
    } catch (error) {
      // The directory is gone, or the host is out of inotify watches. New devices are then noticed at the next other event.
      this.log.warn({ err: error, directory }, 'could not watch for devices');
      return false;
    }
  }
}

/** Whether a path is udev's entry for a device node. Its directory also lists devices without nodes, such as network interfaces. */
const isEntryOf = (folder: string, path: string): boolean => folder === `${dirname(path)}/` && isFileEntry(basename(path));

async function identityOf(path: string): Promise<string> {
  // A host without udev lacks that directory.
  if (path.endsWith('/')) return ((await ifPresent(readdir(path))) ?? []).filter(isFileEntry).join();
  const found = await lookAt(path);
  return found === undefined ? '' : `${found.mode}:${found.rdev}`;
}

/** Users choose these paths, so one may be too long or a link loop. It is not watched then; the start of the instance reports the error. */
const lookAt = (path: string): Promise<Stats | undefined> =>
  stat(path).catch((error: unknown) => {
    if (isLaneFault(error)) throw error;
    return undefined;
  });

/** The nearest existing ancestor. Undefined if it has to be polled. */
async function watchedDirectory(path: string): Promise<string | undefined> {
  let directory = path.endsWith('/') ? path.slice(0, -1) : dirname(path);
  while (directory !== dirname(directory) && (await lookAt(directory))?.isDirectory() !== true) directory = dirname(directory);
  const lane = await lanes.of(directory);
  return lane === undefined || lane.kind === 'system' ? directory : undefined;
}
