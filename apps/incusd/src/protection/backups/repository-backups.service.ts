import { Inject, Injectable } from '@nestjs/common';
import { conflict, invalid, notFound } from '@incus/base/fault.js';
import { coded } from '@incus/base/standard-refusal.js';
import type { Operation as OperationRecord } from '@incus/api/server/operation.js';
import type {
  BackupDrillsPost,
  RepositoryBackup,
  RepositoryBackupRestorePost,
  RepositoryBackupsPost,
} from '@incus/api/storage/backup-repository.js';
import { quote } from '@incus/api/values/go-text.js';
import { getInstance } from '@incus/db/repositories/instances/instances.repository.js';
import { effectiveProjectOf, findProject } from '@incus/db/repositories/projects/projects.repository.js';
import { getStorageVolume, membersOfVolume } from '@incus/db/repositories/storage/storage-volumes.repository.js';
import type { Store, View } from '@incus/db/store/store.js';
import { listBuckets } from '@incus/db/repositories/storage/storage-buckets.repository.js';
import { type Caller, link } from '../../core/access/caller.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { type ThisMember, ThisMemberOf } from '../../core/member/this-member.js';
import { StoreOf } from '../../core/store.port.js';
import { COLLECTION } from './backup-repositories.service.js';
import { BackupCatalog, type FoundBackup } from './core/backup-catalog.js';
import { demandBackupsOf, repositoryFor, requireGiven } from './core/backup-rights.js';
import { bucketSubject, instanceSubject, SERVER_NAME, type AnySubject, volumeSubject } from './core/subjects.js';
import { JobRunner } from './job-runner.js';
import { planSet } from './making/set-plan.js';
import { InPlaceRestores } from './restoring/in-place-restores.js';
import { demandInProject } from '../../core/access/authorizer.js';
import type { Operation } from '../../core/operations/operation.js';

/** Empty: any. */
export type BackupFilter = Pick<RepositoryBackupsPost, 'type' | 'name' | 'pool'>;

/** Lists the backups in a repository, and begins the work on those of one instance or volume. */
@Injectable()
export class RepositoryBackupsService {
  constructor(
    @StoreOf private readonly store: Store,
    @ThisMemberOf private readonly thisMember: ThisMember,
    @PeersOf private readonly peers: Peers,
    @Inject(BackupCatalog) private readonly catalog: BackupCatalog,
    @Inject(JobRunner) private readonly jobs: JobRunner,
    @Inject(InPlaceRestores) private readonly inPlace: InPlaceRestores,
  ) {}

  async list(caller: Caller, repository: string, wanted: BackupFilter): Promise<RepositoryBackup[]> {
    checkType(wanted.type);
    const homes = this.store.readNow((view) => ({
      instance: caller.project,
      custom: homeOf(view, caller.project, 'custom'),
      bucket: homeOf(view, caller.project, 'bucket'),
    }));
    return (await this.catalog.list(caller, repository)).filter((backup) => {
      const { type } = backup;
      const kind = type === 'container' || type === 'virtual-machine' ? 'instance' : type;
      const fits = (value: string, asked: string): boolean => asked === '' || asked === value;
      const isWanted = ({ project, name, pool }: Pick<RepositoryBackup, 'project' | 'name' | 'pool'>): boolean => {
        const isOfProject = kind === 'server' ? wanted.type === kind : project === homes[kind];
        return (caller.allProjects || isOfProject) && fits(name, wanted.name) && fits(pool, wanted.pool);
      };
      return fits(kind, wanted.type) && (isWanted(backup) || (backup.owner ? isWanted(backup.owner) : false));
    });
  }

  /** @param isTargeted The request names this member. */
  async create(caller: Caller, name: string, post: RepositoryBackupsPost, isTargeted: boolean): Promise<OperationRecord> {
    checkType(post.type);
    const { repository, subject } = await this.store.read((view) => {
      const found = { repository: repositoryFor(view, caller, name), subject: this.subjectOf(view, caller, name, post, isTargeted) };
      const order = { caller, repository: found.repository };
      const plan = found.subject === undefined || found.subject.kind === 'bucket' ? undefined : planSet(view, found.subject, order);
      if (post.images && plan?.stack === undefined) throw invalid('Only the backup of a whole stack can hold images');
      return found;
    });
    const request = { caller, full: post.full, images: post.images, asScheduled: post.as_scheduled };
    return this.onMember(caller, subject, { path: [name, 'backups'], body: post }, () =>
      this.jobs.begin({ kind: subject?.kind ?? 'server', repository, subject }, request),
    );
  }

  async drill(caller: Caller, name: string, post: BackupDrillsPost): Promise<OperationRecord> {
    const { repository, subject } = await this.store.read((view) => ({
      repository: repositoryFor(view, caller, name),
      subject: this.subjectOf(view, caller, name, { type: 'instance', name: post.name, pool: '', full: false }, false),
    }));
    demandInProject(caller, 'can_create_instances', caller.project);
    return this.onMember(caller, subject, { path: [name, 'drills'], body: post }, () =>
      this.jobs.begin({ kind: 'drill', repository, subject }, { caller }),
    );
  }

  restoreInPlace(caller: Caller, found: FoundBackup, post: RepositoryBackupRestorePost): Promise<OperationRecord> {
    const subject = this.inPlace.targetOf(caller, found, post);
    const path = [found.repository.name, 'backups', found.backup.id, 'restore'];
    return this.onMember(caller, subject, { path, body: post }, () => this.inPlace.begin(caller, found, post, subject));
  }

  /** The member that has the instance or volume does the work. */
  private async onMember(
    caller: Caller,
    subject: AnySubject | undefined,
    { path, body }: { readonly path: readonly string[]; readonly body: object },
    begin: () => Operation,
  ): Promise<OperationRecord> {
    const owner = subject?.nodeId === undefined || subject.nodeId === this.thisMember.id ? undefined : this.peers.find(subject.nodeId);
    if (subject === undefined || owner === undefined) return begin().asStarted;
    if (caller.identity.kind === 'member') throw conflict(`${quote(subject.name)} is on cluster member ${quote(owner.name)}`);
    return this.peers.ask<OperationRecord>(owner, { method: 'POST', path: link(caller.project, COLLECTION, ...path), body }, caller);
  }

  /** @returns Undefined for the control plane. */
  private subjectOf(
    view: View,
    caller: Caller,
    repository: string,
    post: RepositoryBackupsPost,
    isTargeted: boolean,
  ): AnySubject | undefined {
    const { type, name, pool } = post;
    if (type === 'server') {
      demandBackupsOf(caller, SERVER_NAME);
      if (name !== '' || pool !== '') throw invalid('A backup of the control plane takes no name and no pool');
      return undefined;
    }
    if (type === 'bucket') return this.bucketOf(view, caller, repository, post, isTargeted);
    const project = type === 'custom' ? homeOf(view, caller.project, type) : caller.project;
    demandBackupsOf(caller, { type: type === 'custom' ? type : 'container', project, name, pool });
    if (name === '' || (pool === '') === (type === 'custom')) throw invalid('Name an instance, or a custom volume and its pool');
    requireGiven(view, project, repository);
    if (type !== 'custom') return instanceSubject(getInstance(view, project, name));
    const key = { pool, project, type, name } as const;
    const isHere = isTargeted || caller.identity.kind === 'member';
    if (!isHere && membersOfVolume(view, key).length > 1)
      throw conflict('Storage volume found on more than one cluster member. Please target a specific member', coded('on-several-members'));
    return volumeSubject(view, getStorageVolume(view, { ...key, nodeId: isHere ? this.thisMember.id : undefined }));
  }

  private bucketOf(view: View, caller: Caller, repository: string, { name, pool }: RepositoryBackupsPost, isTargeted: boolean): AnySubject {
    const project = homeOf(view, caller.project, 'bucket');
    demandBackupsOf(caller, { type: 'bucket', project, name, pool });
    if (name === '' || pool === '') throw invalid('Name a bucket and its pool');
    requireGiven(view, project, repository);
    const [{ id }, isHere] = [this.thisMember, isTargeted || caller.identity.kind === 'member'];
    const [bucket, other] = listBuckets(view, { project, pool, name }).filter(({ nodeId }) => !isHere || (nodeId ?? id) === id);
    if (bucket === undefined) throw notFound('Storage bucket not found', coded('missing bucket'));
    if (other !== undefined)
      throw conflict('Storage bucket found on more than one cluster member. Please target a specific member', coded('on-several-members'));
    return bucketSubject(bucket);
  }
}

/** The backups of a project that is gone can still be listed. */
function homeOf(view: View, name: string, type: 'custom' | 'bucket'): string {
  const project = findProject(view, name);
  return project === undefined ? name : effectiveProjectOf(project, type === 'custom' ? 'storage.volumes' : 'storage.buckets');
}

function checkType(type: string): void {
  if (!['', 'instance', 'custom', 'bucket', 'server'].includes(type))
    throw invalid(`Invalid type ${quote(type)}: use instance, custom, bucket or server`);
}
