import { Controller, Delete, Get, Inject, Patch, Post, Put } from '@nestjs/common';
import type { FastifyRequest } from 'fastify';
import { ZERO_TIME } from '@incus/api/values/envelope.js';
import type { StorageVolumeSnapshotPost, StorageVolumeSnapshotPut, StorageVolumeSnapshotsPost } from '@incus/api/storage/storage-volume.js';
import {
  StorageVolumeSnapshotPostSchema,
  StorageVolumeSnapshotPutPatchSchema,
  StorageVolumeSnapshotPutSchema,
  StorageVolumeSnapshotsPostSchema,
} from '@incus/api/storage/storage-volume.schema.js';
import { refuseSnapshotEdits } from '../../core/http/fixed-fields.js';
import { type Caller, DEFAULT_PROJECT, link } from '../../core/access/caller.js';
import { mergePatch } from '../../core/http/patch.js';
import { accepted, checkIfMatch, type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, HttpRequest, Json, type ListQuery, ListQueryOf, PathName } from '../../core/http/request.js';
import { etagOfVolumeSnapshot } from '../custom-volumes/volume-snapshot-render.js';
import { VolumeSourceService } from '../volume-migration/volume-source.service.js';
import type { NamedVolume } from '../core/volume-names.js';
import { VolumeOfPath } from '../core/volume-of-path.js';
import { VolumeSnapshotsService } from './volume-snapshots.service.js';

@Controller('1.0/storage-pools/:pool/volumes/:type/:volume/snapshots')
export class VolumeSnapshotsController {
  constructor(
    @Inject(VolumeSnapshotsService) private readonly snapshots: VolumeSnapshotsService,
    @Inject(VolumeSourceService) private readonly sources: VolumeSourceService,
  ) {}

  @Get()
  async list(@CallerOf caller: Caller, @ListQueryOf query: ListQuery, @VolumeOfPath volume: NamedVolume): Promise<Reply> {
    const snapshots = await this.snapshots.list(caller, volume);
    if (query.recursion > 0) return sync(snapshots);
    // Incus omits the project from these links.
    return sync(
      snapshots.map((snapshot) =>
        link(
          DEFAULT_PROJECT,
          'storage-pools',
          volume.pool,
          'volumes',
          volume.type,
          volume.name,
          'snapshots',
          snapshot.name.slice(volume.name.length + 1),
        ),
      ),
    );
  }

  @Post()
  create(
    @CallerOf caller: Caller,
    @VolumeOfPath volume: NamedVolume,
    @Json(StorageVolumeSnapshotsPostSchema) post: StorageVolumeSnapshotsPost,
  ): Reply {
    return accepted(this.snapshots.create(caller, volume, post));
  }

  @Get(':snapshot')
  async get(@CallerOf caller: Caller, @VolumeOfPath volume: NamedVolume, @PathName('snapshot') snapshot: string): Promise<Reply> {
    const found = await this.snapshots.get(caller, volume, snapshot);
    return sync(found, [found.description, found.expires_at]);
  }

  @Put(':snapshot')
  async put(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @VolumeOfPath volume: NamedVolume,
    @PathName('snapshot') snapshot: string,
    @Json(StorageVolumeSnapshotPutSchema) put: StorageVolumeSnapshotPut,
  ): Promise<Reply> {
    await this.snapshots.update(caller, volume, snapshot, (current) => {
      checkIfMatch(request, etagOfVolumeSnapshot(current));
      refuseSnapshotEdits(request.body, current, ['config']);
      return put;
    });
    return sync();
  }

  @Patch(':snapshot')
  async patch(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @VolumeOfPath volume: NamedVolume,
    @PathName('snapshot') snapshot: string,
    @Json(StorageVolumeSnapshotPutPatchSchema) patch: Partial<StorageVolumeSnapshotPut>,
  ): Promise<Reply> {
    await this.snapshots.update(caller, volume, snapshot, (current) => {
      checkIfMatch(request, etagOfVolumeSnapshot(current));
      refuseSnapshotEdits(request.body, current, ['config']);
      return mergePatch<StorageVolumeSnapshotPut>({ description: current.description, expires_at: current.expiresAt ?? ZERO_TIME }, patch);
    });
    return sync();
  }

  @Post(':snapshot')
  async rename(
    @CallerOf caller: Caller,
    @VolumeOfPath volume: NamedVolume,
    @PathName('snapshot') snapshot: string,
    @Json(StorageVolumeSnapshotPostSchema) post: StorageVolumeSnapshotPost,
  ): Promise<Reply> {
    if (post.migration) return accepted(await this.sources.begin(caller, volume, snapshot, { target: post.target, volumeOnly: true }));
    return accepted(this.snapshots.rename(caller, volume, snapshot, post));
  }

  @Delete(':snapshot')
  remove(@CallerOf caller: Caller, @VolumeOfPath volume: NamedVolume, @PathName('snapshot') snapshot: string): Reply {
    return accepted(this.snapshots.remove(caller, volume, snapshot));
  }
}
