import { basename, dirname, join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import { findInstanceById } from '@incus/db/repositories/instances/instances.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { isFileEntry } from '@incus/drivers/host/devices/udev-files.js';
import { isMissing } from '@incus/drivers/host/files/if-present.js';
import { type FSWatcher, readdirSync, statSync, watch } from '@incus/drivers/host/lanes/blocking.js';
import type { Stats } from '@incus/drivers/host/lanes/files.js';
import { Settings } from '../../config/settings.js';
import { Log } from '../../log.js';
import { Loop } from '../../loop.js';
import { StoreOf } from '../../store.port.js';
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
    this.watchDirectories();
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

  private look(): void {
    this.watchDirectories();
    for (const [id, awaited] of this.awaited) {
      const now = awaited.paths.map(identityOf).join();
      if (now === awaited.seen) continue;
      awaited.seen = now;
      this.runtime
        .exclusive(id, 'update', () => this.live.refresh(id))
        .catch((error: unknown) => this.log.error({ err: error, instance: id }, 'could not apply device changes of the host'));
    }
  }

  /** Repeats until no new directory has appeared between finding a directory and watching it. */
  private watchDirectories(): void {
    for (let settled = false; !settled; ) {
      settled = true;
      const wanted = new Set([...this.awaited.values()].flatMap(({ paths }) => paths.map(nearestDirectory)));
      for (const [directory, watcher] of this.watchers) {
        if (wanted.has(directory)) continue;
        watcher.close();
        this.watchers.delete(directory);
      }
      for (const directory of wanted) {
        if (this.watchers.has(directory)) continue;
        if (this.watchDirectory(directory)) settled = false;
      }
    }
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

function identityOf(path: string): string {
  if (path.endsWith('/')) return entriesOf(path).filter(isFileEntry).join();
  const found = lookAt(path);
  return found === undefined ? '' : `${found.mode}:${found.rdev}`;
}

/** Users choose these paths, so one may be too long or a link loop. It is not watched then; the start of the instance reports the error. */
function lookAt(path: string): Stats | undefined {
  try {
    return statSync(path, { throwIfNoEntry: false });
  } catch {
    return undefined;
  }
}

/** Empty on a host without udev. */
function entriesOf(folder: string): string[] {
  try {
    return readdirSync(folder);
  } catch (error) {
    if (isMissing(error)) return [];
    throw error;
  }
}

function nearestDirectory(path: string): string {
  let directory = path.endsWith('/') ? path.slice(0, -1) : dirname(path);
  while (directory !== '/' && lookAt(directory)?.isDirectory() !== true) directory = dirname(directory);
  return directory;
}
