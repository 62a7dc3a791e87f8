import { Controller, Delete, Get, Inject, Patch, Post, Put } from '@nestjs/common';
import type { FastifyRequest } from 'fastify';
import { invalid } from '@incus/base/fault.js';
import type {
  BackupRepositoriesPost,
  BackupRepository,
  BackupRepositoryPut,
  BackupRepositoryUnlockPost,
  BackupRepositoryVerifyPost,
} from '@incus/api/storage/backup-repository.js';
import {
  BackupRepositoriesPostSchema,
  BackupRepositoryPatchSchema,
  BackupRepositoryPutSchema,
  BackupRepositoryUnlockPostSchema,
  BackupRepositoryVerifyPostSchema,
} from '@incus/api/storage/backup-repository.schema.js';
import { getBackupRepository } from '@incus/db/repositories/backups/backup-repositories.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { type Caller, DEFAULT_PROJECT, link } from '../../core/access/caller.js';
import { listReply } from '../../core/http/list.js';
import { accepted, checkIfMatch, created, type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, HttpRequest, Json, type ListQuery, ListQueryOf, PathName } from '../../core/http/request.js';
import { StoreOf } from '../../core/store.port.js';
import { BackupRepositoriesService, COLLECTION } from './backup-repositories.service.js';
import { JobRunner } from './job-runner.js';
import { RepositoryUpkeep } from './upkeep/repository-upkeep.js';

const etagOf = ({ name, description, config }: BackupRepository) => [name, description, config];

@Controller('1.0/x-backup-repositories')
export class BackupRepositoriesController {
  constructor(
    @StoreOf private readonly store: Store,
    @Inject(BackupRepositoriesService) private readonly repositories: BackupRepositoriesService,
    @Inject(JobRunner) private readonly jobs: JobRunner,
    @Inject(RepositoryUpkeep) private readonly upkeep: RepositoryUpkeep,
  ) {}

  @Get()
  async list(@CallerOf caller: Caller, @ListQueryOf query: ListQuery): Promise<Reply> {
    return listReply(await this.repositories.list(caller), query, ({ name }) => link(DEFAULT_PROJECT, COLLECTION, name));
  }

  @Post()
  async create(@CallerOf caller: Caller, @Json(BackupRepositoriesPostSchema) post: BackupRepositoriesPost): Promise<Reply> {
    await this.repositories.create(caller, post);
    return created(link(DEFAULT_PROJECT, COLLECTION, post.name));
  }

  @Get(':name')
  async get(@CallerOf caller: Caller, @PathName('name') name: string): Promise<Reply> {
    const repository = await this.repositories.get(caller, name);
    return sync(repository, etagOf(repository));
  }

  @Put(':name')
  async put(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('name') name: string,
    @Json(BackupRepositoryPutSchema) put: BackupRepositoryPut,
  ): Promise<Reply> {
    await this.repositories.update(caller, name, (current) => {
      checkIfMatch(request, etagOf(current));
      return put;
    });
    return sync();
  }

  @Patch(':name')
  async patch(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('name') name: string,
    @Json(BackupRepositoryPatchSchema) patch: Partial<BackupRepositoryPut>,
  ): Promise<Reply> {
    await this.repositories.update(caller, name, (current) => {
      checkIfMatch(request, etagOf(current));
      const { description = current.description, config, secrets = {} } = patch;
      return { description, config: { ...current.config, ...config }, secrets };
    });
    return sync();
  }

  @Delete(':name')
  async remove(@CallerOf caller: Caller, @PathName('name') name: string): Promise<Reply> {
    await this.repositories.remove(caller, name);
    return sync();
  }

  @Post(':name/prune')
  async prune(@CallerOf caller: Caller, @PathName('name') name: string): Promise<Reply> {
    const repository = await this.store.read((view) => getBackupRepository(view, name));
    return accepted(this.jobs.begin({ kind: 'prune', repository, subject: undefined }, { caller }));
  }

  @Get(':name/expired')
  async expired(@CallerOf caller: Caller, @PathName('name') name: string): Promise<Reply> {
    return sync(await this.upkeep.expired(caller, name));
  }

  @Post(':name/unlock')
  async unlock(
    @CallerOf caller: Caller,
    @PathName('name') name: string,
    @Json(BackupRepositoryUnlockPostSchema) post: BackupRepositoryUnlockPost,
  ): Promise<Reply> {
    return sync(await this.upkeep.unlock(caller, name, post.all));
  }

  @Post(':name/verify')
  async verify(
    @CallerOf caller: Caller,
    @PathName('name') name: string,
    @Json(BackupRepositoryVerifyPostSchema) verify: BackupRepositoryVerifyPost,
  ): Promise<Reply> {
    if (verify.name !== '' && !verify.restore) throw invalid('The name of an instance is only for a trial restore (--restore)');
    const repository = await this.store.read((view) => getBackupRepository(view, name));
    return accepted(this.jobs.begin({ kind: 'verify', repository, subject: undefined }, { caller, verify }));
  }
}
