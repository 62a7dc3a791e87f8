import { join } from 'node:path';
import { Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { Settings } from '../../core/config/settings.js';
import { clock } from '../../core/clock.js';

/** Directories of the daemon that can be moved onto a custom volume. */
export type DaemonFolder = 'backups' | 'images';

/** How long a move waits for the directory's users before it fails, in milliseconds. */
const IDLE_WAIT_MS = 10_000;
const POLL_MS = 20;

interface Door {
  users: number;
  /** Settles when the directory may be entered again; undefined while it may. */
  closed: Promise<void> | undefined;
}

/**
 * The daemon's own directories while their content may move to another place.
 *
 * 1. A directory is not accessed while it moves: every reader and writer holds {@link use}.
 * 2. Calls of {@link use} may be nested: a move begins only while the directory has no user.
 */
@Injectable()
export class DaemonFolders {
  private readonly doors: Readonly<Record<DaemonFolder, Door>> = {
    backups: { users: 0, closed: undefined },
    images: { users: 0, closed: undefined },
  };

  constructor(@Settings private readonly settings: Settings) {}

  /** The directory, or the link that stands in for it. */
  path(folder: DaemonFolder): string {
    return join(this.settings.paths.dir, folder);
  }

  async use<T>(folder: DaemonFolder, work: () => Promise<T>): Promise<T> {
    const door = this.doors[folder];
    while (door.closed !== undefined) await door.closed;
    door.users++;
    try {
      return await work();
    } finally {
      door.users--;
    }
  }

  /** Runs `work` while the directory is unused. @throws Fault `unavailable` when a user does not finish in time */
  async closed<T>(folder: DaemonFolder, work: () => Promise<T>): Promise<T> {
    const door = this.doors[folder];
    const deadlineMs = performance.now() + IDLE_WAIT_MS;
    while (door.closed !== undefined || door.users > 0) {
      if (door.closed === undefined && performance.now() > deadlineMs)
        throw new Fault('unavailable', `The ${folder} are in use; try again later`);
      await (door.closed ?? clock.sleep(POLL_MS));
    }
    let reopen: () => void = () => undefined;
    door.closed = new Promise((resolve) => {
      reopen = resolve;
    });
    try {
      return await work();
    } finally {
      door.closed = undefined;
      reopen();
    }
  }
}
