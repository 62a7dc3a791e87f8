import { randomUUID } from 'node:crypto';
import { dirname, join, basename, resolve } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { Inject, Injectable } from '@nestjs/common';
import { conflict, invalid } from '@incus/base/fault.js';
import type { BackupRepositoriesPost, BackupRepository, BackupRepositoryPut } from '@incus/api/storage/backup-repository.js';
import { isRepositoryName } from '@incus/api/values/backup-keys.js';
import { quote } from '@incus/api/values/go-text.js';
import { listBackupJobs } from '@incus/db/repositories/backups/backup-jobs.repository.js';
import {
  type BackupRepositoryRecord,
  deleteBackupRepository,
  getBackupRepository,
  insertBackupRepository,
  listBackupRepositories,
  requireNewRepository,
  updateBackupRepository,
  isGiven,
} from '@incus/db/repositories/backups/backup-repositories.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { ifPresent } from '@incus/drivers/host/files/if-present.js';
import { openOrCreate, openRepository } from '@incus/drivers/restic/restic-upkeep.js';
import { isWithin } from '@incus/base/paths.js';
import { realpath } from '@incus/drivers/host/lanes/files.js';
import type { LifecycleVerb } from '@incus/api/server/lifecycle-actions.js';
import { may } from '../../core/access/authorizer.js';
import type { Caller } from '../../core/access/caller.js';
import { projectObject } from '../../core/access/entitlements.js';
import { Settings } from '../../core/config/settings.js';
import { lifecycleEvent } from '../../core/events/event-hub.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { StoreOf } from '../../core/store.port.js';
import { isAdministrator, repositoryFor } from './core/backup-rights.js';
import { accessOf, checkedConfig, checkedSecrets, checkUrl, WRITER_KEY } from './core/repository-config.js';
import { RepositoryDisks, sameDiskText } from './core/repository-disks.js';
import { ResticRunner } from './core/restic-runner.js';
import { listSubjects, urlOf } from './core/subjects.js';

export const COLLECTION = 'x-backup-repositories';

/** The repositories that the cluster knows. Their secrets never leave the daemon. */
@Injectable()
export class BackupRepositoriesService {
  constructor(
    @StoreOf private readonly store: Store,
    @PeersOf private readonly peers: Peers,
    @Inject(Settings.token) private readonly settings: Settings,
    @Inject(ResticRunner) private readonly restics: ResticRunner,
    @Inject(RepositoryDisks) private readonly disks: RepositoryDisks,
  ) {}

  list(caller: Caller): Promise<BackupRepository[]> {
    return this.store.read((view) => {
      const isSeen = ({ name }: BackupRepositoryRecord): boolean =>
        isAdministrator(caller) || (may(caller, 'can_view', projectObject(caller.project)) && isGiven(view, caller.project, name));
      return listBackupRepositories(view)
        .filter(isSeen)
        .map((repository) => render(view, caller, repository));
    });
  }

  get(caller: Caller, name: string): Promise<BackupRepository> {
    return this.store.read((view) => render(view, caller, repositoryFor(view, caller, name)));
  }

  /** It is stored only when restic has opened or created it. */
  async create(caller: Caller, { must_exist: mustExist, ...post }: BackupRepositoriesPost): Promise<void> {
    const problem = isRepositoryName(post.name);
    if (problem !== undefined) throw invalid(problem);
    checkUrl(post.url);
    const url = post.url.startsWith('/') ? await this.checkedDirectory(post.url) : post.url;
    const repository = {
      ...post,
      url,
      config: { [WRITER_KEY]: randomUUID(), ...checkedConfig(post.config) },
      secrets: checkedSecrets(post.secrets),
    };
    await this.store.read((view) => requireNewRepository(view, repository));
    if (url.startsWith('/')) await this.disks.requireMounted(url);
    await (mustExist ? openRepository : openOrCreate)(await this.restics.of(repository), caller.signal);
    await this.store.transaction(async (tx) => {
      insertBackupRepository(tx, repository);
      tx.emit(eventOf(caller, 'created', post.name));
    });
    await this.disks.remember(url);
    const [pool] = await this.disks.sharedWith(url);
    if (pool !== undefined && !mustExist) caller.warn?.(sameDiskText(post.name, `storage pool ${quote(pool)}`));
  }

  /** New credentials must open the repository. @param change May refuse (ETag). */
  async update(caller: Caller, name: string, change: (current: BackupRepository) => BackupRepositoryPut): Promise<void> {
    const changedIn = (view: View): BackupRepositoryRecord => {
      const before = getBackupRepository(view, name);
      const { description, config, secrets } = change(render(view, caller, before));
      return {
        ...before,
        description,
        config: { [WRITER_KEY]: before.config[WRITER_KEY] ?? '', ...checkedConfig(config) },
        secrets: checkedSecrets({ ...before.secrets, ...secrets }),
      };
    };
    const login = (repository: BackupRepositoryRecord) => ({ ...accessOf(repository), tags: [], uploadRate: 0, downloadRate: 0 });
    const { before, tried } = await this.store.read((view) => ({ before: getBackupRepository(view, name), tried: changedIn(view) }));
    if (!isDeepStrictEqual(login(before), login(tried))) await openRepository(await this.restics.of(tried), caller.signal);
    await this.store.transaction(async (tx) => {
      const after = changedIn(tx);
      if (!isDeepStrictEqual(login(after), login(tried)))
        throw conflict(`Backup repository ${quote(name)} is being modified concurrently; retry`);
      updateBackupRepository(tx, after);
      tx.emit(eventOf(caller, 'updated', name));
    });
  }

  /** Its data stays where it is. */
  async remove(caller: Caller, name: string): Promise<void> {
    await this.store.transaction(async (tx) => {
      const { id } = getBackupRepository(tx, name);
      const [user, ...others] = usersOf(tx, name);
      if (user !== undefined)
        throw invalid(
          `Backup repository ${quote(name)} is in use by ${user}${others.length === 0 ? '' : ` and ${others.length} more`}. Unset backups.repository first`,
        );
      const isAtWork = (nodeId: number | null): boolean => {
        const node = nodeId === null ? undefined : this.peers.find(nodeId);
        return node !== undefined && this.peers.isReachable(node);
      };
      if (listBackupJobs(tx).some(({ repositoryId, runnerId }) => repositoryId === id && isAtWork(runnerId)))
        throw conflict(`A job of backup repository ${quote(name)} is running. Wait for its operation, or cancel it`);
      deleteBackupRepository(tx, id);
      tx.emit(eventOf(caller, 'deleted', name));
    });
  }

  /** The daemon removes directories in its own, and a backup of a volume would hold itself. A mounted custom volume is no exception. */
  private async checkedDirectory(given: string): Promise<string> {
    const path = resolve(given);
    const real = async (of: string): Promise<string> => (await ifPresent(realpath(of))) ?? join(await real(dirname(of)), basename(of));
    const own = await real(this.settings.paths.dir);
    if (isWithin(await real(path), own)) throw invalid(`A backup repository cannot be in the server's data directory ${quote(own)}`);
    return path;
  }
}

const usersOf = (view: View, name: string): string[] =>
  listSubjects(view)
    .filter(({ config }) => config['backups.repository'] === name)
    .map(urlOf);

const eventOf = (caller: Caller, action: LifecycleVerb<'x-backup-repository'>, name: string) =>
  lifecycleEvent(caller, { action: `x-backup-repository-${action}`, path: [COLLECTION, name], name });

function render(view: View, caller: Caller, { name, description, url, config, secrets, damage }: BackupRepositoryRecord): BackupRepository {
  if (!isAdministrator(caller)) return { name, description, url: '', config: {}, secret_names: [], damage: '', used_by: [] };
  return {
    name,
    description,
    url,
    config,
    secret_names: Object.keys(secrets).sort(),
    damage: damage?.text ?? '',
    used_by: usersOf(view, name),
  };
}
