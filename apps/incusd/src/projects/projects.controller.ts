import { Controller, Delete, Get, Inject, Patch, Post, Put } from '@nestjs/common';
import type { FastifyRequest } from 'fastify';
import { ALLOW_ROOT } from '@incus/api/access/auth-group.js';
import { isTrue } from '@incus/api/values/go-text.js';
import type { Project, ProjectPost, ProjectPut, ProjectsPost } from '@incus/api/projects/project.js';
import { ProjectPostSchema, ProjectPutPatchSchema, ProjectPutSchema, ProjectsPostSchema } from '@incus/api/projects/project.schema.js';
import { EGRESS_KEY } from '@incus/api/instances/egress-config.js';
import { type Caller, DEFAULT_PROJECT, link } from '../core/access/caller.js';
import { TrustStore } from '../core/access/trust.js';
import { listReply } from '../core/http/list.js';
import { mergePatch } from '../core/http/patch.js';
import { accepted, checkIfMatch, created, type Reply, sync } from '../core/http/reply.js';
import { CallerOf, HttpRequest, Json, type ListQuery, ListQueryOf, PathName, QueryOf } from '../core/http/request.js';
import { projectEtag, ProjectsService } from './projects.service.js';
import { NetworkAclsService } from '../networks/acls/network-acls.service.js';
import { wantsUsers } from '../core/http/used-by.js';

const projectLink = (name: string): string => link(DEFAULT_PROJECT, 'projects', name);

@Controller('1.0/projects')
export class ProjectsController {
  constructor(
    @Inject(ProjectsService) private readonly projects: ProjectsService,
    @Inject(NetworkAclsService) private readonly acls: NetworkAclsService,
    @TrustStore private readonly trust: TrustStore,
  ) {}

  @Get()
  async list(@CallerOf caller: Caller, @ListQueryOf query: ListQuery, @QueryOf all: URLSearchParams): Promise<Reply> {
    return listReply(await this.projects.list(caller, wantsUsers(all, query)), query, (project) => projectLink(project.name));
  }

  @Post()
  async create(@CallerOf caller: Caller, @Json(ProjectsPostSchema) post: ProjectsPost): Promise<Reply> {
    await this.projects.create(caller, post);
    return created(projectLink(post.name));
  }

  @Get(':name')
  async get(@PathName('name') name: string, @QueryOf query: URLSearchParams): Promise<Reply> {
    const project = await this.projects.get(name, wantsUsers(query));
    return sync(project, projectEtag(project));
  }

  @Put(':name')
  async put(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('name') name: string,
    @QueryOf query: URLSearchParams,
    @Json(ProjectPutSchema) put: ProjectPut,
  ): Promise<Reply> {
    await this.update(caller, name, isTrue(query.get(ALLOW_ROOT)), (current) => {
      checkIfMatch(request, projectEtag(current));
      return put;
    });
    return sync();
  }

  @Patch(':name')
  async patch(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('name') name: string,
    @QueryOf query: URLSearchParams,
    @Json(ProjectPutPatchSchema) patch: Partial<ProjectPut>,
  ): Promise<Reply> {
    await this.update(caller, name, isTrue(query.get(ALLOW_ROOT)), (current: Project) => {
      checkIfMatch(request, projectEtag(current));
      return mergePatch<ProjectPut>({ config: current.config, description: current.description }, patch);
    });
    return sync();
  }

  @Post(':name')
  rename(@CallerOf caller: Caller, @PathName('name') name: string, @Json(ProjectPostSchema) post: ProjectPost): Reply {
    return accepted(this.projects.rename(caller, name, post.name));
  }

  @Delete(':name')
  async remove(@CallerOf caller: Caller, @PathName('name') name: string, @QueryOf query: URLSearchParams): Promise<Reply> {
    await this.projects.remove(caller, name, isTrue(query.get('force')));
    return sync();
  }

  @Get(':name/state')
  async state(@PathName('name') name: string): Promise<Reply> {
    return sync(await this.projects.state(name));
  }

  @Get(':name/access')
  async access(@PathName('name') name: string): Promise<Reply> {
    const known = await this.projects.access(name);
    return sync(this.trust.scriptlet.accessTo(name) ?? known);
  }

  /** A changed egress list is in effect when this returns. */
  private update(caller: Caller, name: string, allowsRoot: boolean, change: (current: Project) => ProjectPut): Promise<void> {
    return this.acls.enforcing(caller, async () => {
      let hasNewList = false;
      const noting = (current: Project): ProjectPut => {
        const put = change(current);
        hasNewList = put.config[EGRESS_KEY] !== current.config[EGRESS_KEY];
        return put;
      };
      await this.projects.update(caller, name, noting, allowsRoot);
      return hasNewList;
    });
  }
}
