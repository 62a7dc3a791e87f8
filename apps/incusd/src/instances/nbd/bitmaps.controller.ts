import { Controller, Delete, Get, Inject, Post } from '@nestjs/common';
import type { StorageVolumeBitmapsPost } from '@incus/api/instances/bitmap.js';
import { StorageVolumeBitmapsPostSchema } from '@incus/api/instances/bitmap.schema.js';
import { type Caller, link } from '../../core/access/caller.js';
import { listReply } from '../../core/http/list.js';
import { type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, Json, type ListQuery, ListQueryOf, PathName } from '../../core/http/request.js';
import { addressOf, type NamedVolume } from '../../storage/core/volume-names.js';
import { VolumeOfPath } from '../../storage/core/volume-of-path.js';
import { BitmapsService } from './bitmaps.service.js';

const OF_VOLUME = 'storage-pools/:pool/volumes/:type/:volume/bitmaps';

@Controller('1.0')
export class BitmapsController {
  constructor(@Inject(BitmapsService) private readonly bitmaps: BitmapsService) {}

  @Post('instances/:name/bitmaps')
  async createOnInstance(
    @CallerOf caller: Caller,
    @PathName('name') name: string,
    @Json(StorageVolumeBitmapsPostSchema) post: StorageVolumeBitmapsPost,
  ): Promise<Reply> {
    await this.bitmaps.create(await this.bitmaps.diskOfInstance(caller, name), post);
    return sync();
  }

  @Get(OF_VOLUME)
  async list(@CallerOf caller: Caller, @VolumeOfPath volume: NamedVolume, @ListQueryOf query: ListQuery): Promise<Reply> {
    const bitmaps = await this.bitmaps.list(await this.bitmaps.diskOfVolume(caller, volume));
    return listReply(bitmaps, query, ({ name }) => link(caller.project, ...addressOf(volume), 'bitmaps', name));
  }

  @Post(OF_VOLUME)
  async create(
    @CallerOf caller: Caller,
    @VolumeOfPath volume: NamedVolume,
    @Json(StorageVolumeBitmapsPostSchema) post: StorageVolumeBitmapsPost,
  ): Promise<Reply> {
    await this.bitmaps.create(await this.bitmaps.diskOfVolume(caller, volume), post);
    return sync();
  }

  @Get(`${OF_VOLUME}/:bitmap`)
  async get(@CallerOf caller: Caller, @VolumeOfPath volume: NamedVolume, @PathName('bitmap') name: string): Promise<Reply> {
    return sync(await this.bitmaps.get(await this.bitmaps.diskOfVolume(caller, volume), name));
  }

  @Delete(`${OF_VOLUME}/:bitmap`)
  async remove(@CallerOf caller: Caller, @VolumeOfPath volume: NamedVolume, @PathName('bitmap') name: string): Promise<Reply> {
    await this.bitmaps.remove(await this.bitmaps.diskOfVolume(caller, volume), name);
    return sync();
  }
}
