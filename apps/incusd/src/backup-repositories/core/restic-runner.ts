import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { withEnvironment } from '@incus/client/web/proxy.js';
import type { BackupRepositoryRecord } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { Restic } from '@incus/drivers/restic/restic.js';
import { findRestic, type ResticProgram } from '@incus/drivers/restic/restic-program.js';
import { configuredProxies } from '../../config/outgoing-calls.js';
import { Settings } from '../../config/settings.js';
import { StoreOf } from '../../store.port.js';
import { accessOf } from './repository-config.js';
import { Slots } from '../../operations/slots.js';

/** To derive the key, each restic takes half a second of a core and 60 MB. */
const QUERIES_AT_ONCE = 4;
const QUERIES_WAITING_MAX = 32;
/** Each has the repository's index in memory, for as long as its client or a lock makes it wait. */
const LASTING_AT_ONCE = 8;

/** Gives out restic for the repositories, with this member's directories and proxies. */
@Injectable()
export class ResticRunner {
  private program: ResticProgram | undefined;
  private readonly queries = new Slots(() => QUERIES_AT_ONCE);
  private readonly lasting = new Slots(() => LASTING_AT_ONCE);

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(Settings.token) private readonly settings: Settings,
  ) {}

  /** Removes what a crash left, which may be an SSH key. */
  start(): Promise<void> {
    return rm(this.scratch, { recursive: true, force: true });
  }

  /** Only root can enter it, and each start of the daemon empties it. */
  get scratch(): string {
    return join(this.settings.paths.run, '.restic');
  }

  /** @throws Fault `unavailable` without a restic that is new enough */
  async of(repository: Omit<BackupRepositoryRecord, 'id' | 'damage'>): Promise<Restic> {
    const { paths } = this.settings;
    this.program ??= await findRestic(paths.sidecar);
    const { http, https, ignoreHosts } = withEnvironment(configuredProxies(this.store), process.env);
    const { PATH = '/usr/sbin:/usr/bin:/sbin:/bin', HOME = '/root', TZ } = process.env;
    const env = { PATH, HOME, ...(TZ === undefined ? {} : { TZ }), HTTP_PROXY: http, HTTPS_PROXY: https, NO_PROXY: ignoreHosts };
    const places = { scratch: this.scratch, cache: join(paths.cache, 'restic'), mountFolders: [paths.storagePools, paths.devices] };
    return new Restic({ program: this.program, ...places, env }, accessOf(repository));
  }

  /** For short commands that a client waits for. @throws Fault `unavailable` when too many wait */
  query<T>(signal: AbortSignal, work: () => Promise<T>): Promise<T> {
    return admitted(this.queries, signal, work);
  }

  /** As {@link query}, for downloads and deletions. */
  last<T>(signal: AbortSignal, work: () => Promise<T>): Promise<T> {
    return admitted(this.lasting, signal, work);
  }
}

async function admitted<T>(slots: Slots, signal: AbortSignal, work: () => Promise<T>): Promise<T> {
  if (slots.waiting >= QUERIES_WAITING_MAX)
    throw new Fault('unavailable', 'Too many requests are waiting for backup repositories. Try again later');
  return slots.run(signal, work);
}
