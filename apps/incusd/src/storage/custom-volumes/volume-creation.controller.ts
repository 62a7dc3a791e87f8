import { Readable } from 'node:stream';
import { Controller, Inject, Post } from '@nestjs/common';
import { RouteConfig } from '@nestjs/platform-fastify';
import type { FastifyRequest } from 'fastify';
import { StorageVolumesPostSchema } from '@incus/api/storage/storage-volume.schema.js';
import { decode } from '@incus/api/values/decode.js';
import type { Caller } from '../../core/access/caller.js';
import { readJson } from '../../core/http/body.js';
import { accepted, type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, HttpRequest, PathName } from '../../core/http/request.js';
import { VolumeCopyService } from '../volume-copies/volume-copy.service.js';
import { VolumeImportService } from '../volume-exports/volume-import.service.js';
import { MemberVolumeCopies } from '../volume-migration/member-volume-copies.js';
import { RemoteVolumeCopies } from '../volume-migration/remote-volume-copies.js';
import { VolumeSinkService } from '../volume-migration/volume-sink.service.js';
import { StorageVolumesService } from './storage-volumes.service.js';

/** New custom volumes: empty, uploaded, copied or migrated. */
@Controller('1.0/storage-pools/:pool/volumes')
export class VolumeCreationController {
  constructor(
    @Inject(StorageVolumesService) private readonly volumes: StorageVolumesService,
    @Inject(VolumeImportService) private readonly imports: VolumeImportService,
    @Inject(VolumeSinkService) private readonly sinks: VolumeSinkService,
    @Inject(VolumeCopyService) private readonly copies: VolumeCopyService,
    @Inject(MemberVolumeCopies) private readonly members: MemberVolumeCopies,
    @Inject(RemoteVolumeCopies) private readonly remote: RemoteVolumeCopies,
  ) {}

  @Post()
  @RouteConfig({ body: 'stream' })
  create(@CallerOf caller: Caller, @HttpRequest request: FastifyRequest, @PathName('pool') pool: string): Promise<Reply> {
    return this.createOf(caller, request, pool, undefined);
  }

  @Post(':type')
  @RouteConfig({ body: 'stream' })
  createTyped(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @PathName('pool') pool: string,
    @PathName('type') type: string,
  ): Promise<Reply> {
    return this.createOf(caller, request, pool, type);
  }

  /** The same address takes uploads, told apart by their type. */
  private async createOf(caller: Caller, request: FastifyRequest, pool: string, type: string | undefined): Promise<Reply> {
    if (request.headers['content-type'] === 'application/octet-stream') {
      const body = (request.body as Readable | undefined) ?? Readable.from([]);
      const name = headerValue(request, 'x-incus-name');
      const kind = request.headers['x-incus-type'];
      if (kind === 'iso') return accepted(await this.imports.iso(caller, pool, body, name));
      return accepted(await this.imports.backupOrDisk(caller, pool, body, name, kind === 'disk'));
    }
    const decoded = decode(StorageVolumesPostSchema, await readJson(request));
    const post = type === undefined ? decoded : { ...decoded, type };
    if (post.source.type === 'migration') {
      await this.remote.requireHeldHere(caller, pool, post);
      return accepted(await this.sinks.begin(caller, pool, post));
    }
    if (post.source.name !== '') {
      const elsewhere = (await this.remote.passOn(caller, pool, post)) ?? (await this.members.copy(caller, pool, post));
      return accepted(elsewhere ?? (await this.copies.copy(caller, pool, post)));
    }
    await this.volumes.create(caller, pool, post);
    return sync();
  }
}

/** Names are sent as they are, in whatever bytes they have. */
const headerValue = (request: FastifyRequest, name: string): string =>
  Buffer.from(String(request.headers[name] ?? ''), 'latin1').toString('utf8');
