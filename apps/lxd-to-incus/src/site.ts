import { join } from 'node:path';
import { SourceDatabase } from '@incus/db/takeover/source-database.js';
import type { Paths, Settings } from '@incus/incusd-app/core/config/settings.js';
import { type DaemonPlace, ownPlace } from './host/daemon-place.js';
import type { Drivers } from './host/drivers.js';
import { takeoverDirectory } from '@incus/incusd-app/core/config/foreign-state.js';
import { type SourceServer } from './host/source-server.js';

import { sourceMembers } from '@incus/db/takeover/members.js';

/** The id of a standalone server. */
export const ALONE_ID = 1;

export interface SourceDatabases {
  readonly global: SourceDatabase;
  readonly local: SourceDatabase;
}

export function close({ global, local }: SourceDatabases): void {
  global.close();
  local.close();
}

/** Signals of the operator. */
export interface Interrupts {
  readonly first: AbortSignal;
  /** Returns a signal that aborts at the next interrupt. */
  readonly next: () => AbortSignal;
}

/** The server on which the takeover runs. */
export class TakeoverSite {
  readonly paths: Paths;
  /** Our state directory. */
  readonly dir: string;
  /** The source's data, converted: our first database. */
  readonly takenFile: string;

  constructor(
    readonly settings: Settings,
    readonly drivers: Drivers,
    /** Starts our daemon. */
    private readonly program: string,
    readonly tell: (line: string) => void,
  ) {
    this.paths = settings.paths;
    this.dir = settings.paths.dir;
    this.takenFile = join(takeoverDirectory(this.dir), 'taken.db');
  }

  ownPlace(): DaemonPlace {
    return ownPlace(this.dir, this.program);
  }
}

/** The id of this server in the source's database. */
export const nodeOf = (global: SourceDatabase, { isClustered, member }: SourceServer): number =>
  isClustered ? (sourceMembers(global).find(({ name }) => name === member)?.id ?? ALONE_ID) : ALONE_ID;
