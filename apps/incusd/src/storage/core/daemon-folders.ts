import { AsyncLocalStorage } from 'node:async_hooks';
import { join } from 'node:path';
import { Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { Settings } from '../../config/settings.js';
import { within } from '../../deadline.js';

/** Directories of the daemon that can be moved onto a custom volume. */
export type DaemonFolder = 'backups' | 'images';

/** How long a move waits for the directory's users before it fails, in milliseconds. */
const IDLE_WAIT_MS = 10_000;

interface Door {
  users: number;
  /** Settles when the directory may be entered again; undefined while it may. */
  closed: Promise<void> | undefined;
  whenIdle: (() => void) | undefined;
}

/** The doors that the running work has passed. Not a field: before Node 24, each storage ever used slows down every promise. */
const inside = new AsyncLocalStorage<ReadonlySet<Door>>();

/**
 * The daemon's own directories while their content may move to another place.
 *
 * 1. A directory is not accessed while it moves: every reader and writer holds {@link use}.
 * 2. Calls of {@link use} may be nested.
 */
@Injectable()
export class DaemonFolders {
  private readonly doors: Readonly<Record<DaemonFolder, Door>> = {
    backups: { users: 0, closed: undefined, whenIdle: undefined },
    images: { users: 0, closed: undefined, whenIdle: undefined },
  };

  constructor(@Settings private readonly settings: Settings) {}

  /** The directory, or the link that stands in for it. */
  path(folder: DaemonFolder): string {
    return join(this.settings.paths.dir, folder);
  }

  async use<T>(folder: DaemonFolder, work: () => Promise<T>): Promise<T> {
    const door = this.doors[folder];
    const held = inside.getStore() ?? new Set();
    if (held.has(door)) return work();
    while (door.closed !== undefined) await door.closed;
    door.users++;
    try {
      return await inside.run(new Set([...held, door]), work);
    } finally {
      door.users--;
      if (door.users === 0) door.whenIdle?.();
    }
  }

  /** Runs `work` while the directory is unused. @throws Fault `unavailable` when a user does not finish in time */
  async closed<T>(folder: DaemonFolder, work: () => Promise<T>): Promise<T> {
    const door = this.doors[folder];
    while (door.closed !== undefined) await door.closed;
    let reopen: () => void = () => undefined;
    door.closed = new Promise((resolve) => {
      reopen = resolve;
    });
    try {
      await idle(door, folder);
      return await work();
    } finally {
      door.closed = undefined;
      reopen();
    }
  }
}

async function idle(door: Door, folder: DaemonFolder): Promise<void> {
  if (door.users === 0) return;
  const isIdle = await within(IDLE_WAIT_MS, new Promise((resolve) => (door.whenIdle = () => resolve(true))));
  door.whenIdle = undefined;
  if (isIdle === undefined) throw new Fault('unavailable', `The ${folder} are in use; try again later`);
}
