import { join } from 'node:path';
import { Inject, Injectable } from '@nestjs/common';
import { withEnvironment } from '@incus/client/web/proxy.js';
import type { BackupRepositoryRecord } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { Restic } from '@incus/drivers/restic/restic.js';
import { findRestic, type ResticProgram } from '@incus/drivers/restic/restic-program.js';
import { rm } from '@incus/drivers/host/lanes/files.js';
import { lanes } from '@incus/drivers/host/lanes/lanes.js';
import type { Caller } from '../../../core/access/caller.js';
import { requireRights } from '../../../core/access/commit-rights.js';
import { configuredProxies } from '../../../core/config/outgoing-calls.js';
import { Settings } from '../../../core/config/settings.js';
import { StoreOf } from '../../../core/store.port.js';
import { accessOf } from './repository-config.js';
import { clientOf, WorkScheduler } from '../../../core/operations/work-scheduler.js';

/** Gives out restic for the repositories, with this member's directories and proxies. */
@Injectable()
export class ResticRunner {
  private program: ResticProgram | undefined;

  constructor(
    @StoreOf private readonly store: Store,
    @Inject(Settings.token) private readonly settings: Settings,
    @Inject(WorkScheduler) private readonly scheduler: WorkScheduler,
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
    // On a silent share, restic would wait without a deadline.
    if (repository.url.startsWith('/')) await (await lanes.of(repository.url))?.ready();
    this.program ??= await findRestic(paths.sidecar);
    const { http, https, ignoreHosts } = withEnvironment(configuredProxies(this.store), process.env);
    const { PATH = '/usr/sbin:/usr/bin:/sbin:/bin', HOME = '/root', TZ } = process.env;
    const env = { PATH, HOME, ...(TZ === undefined ? {} : { TZ }), HTTP_PROXY: http, HTTPS_PROXY: https, NO_PROXY: ignoreHosts };
    const places = { scratch: this.scratch, cache: join(paths.cache, 'restic'), mountFolders: [paths.storagePools, paths.devices] };
    return new Restic({ program: this.program, ...places, env }, accessOf(repository));
  }

  /** For short commands that a client waits for. @throws Fault as `WorkScheduler.run` */
  query<T>(caller: Caller, work: () => Promise<T>): Promise<T> {
    return this.scheduler.run('repositoryQuery', { owner: clientOf(caller), signal: caller.signal }, work);
  }

  /** As {@link query}, for downloads and deletions. */
  transfer<T>(caller: Caller, signal: AbortSignal, work: () => Promise<T>): Promise<T> {
    return this.scheduler.run('repositoryTransfer', { owner: clientOf(caller), signal }, () => {
      this.store.readNow((view) => requireRights(view, caller.requestor));
      return work();
    });
  }
}
