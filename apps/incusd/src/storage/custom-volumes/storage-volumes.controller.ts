import { Controller, Delete, Get, Inject, Post } from '@nestjs/common';
import { compileFilter } from '@incus/api/filter/filter.js';
import { splitSnapshotName } from '@incus/api/values/names.js';
import type { StorageVolume, StorageVolumePost } from '@incus/api/storage/storage-volume.js';
import { StorageVolumePostSchema } from '@incus/api/storage/storage-volume.schema.js';
import { type Caller, link } from '../../core/access/caller.js';
import { accepted, created, type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, Json, type ListQuery, ListQueryOf, PathName, QueryOf } from '../../core/http/request.js';
import { streamed } from '../../core/http/streamed-list.js';
import { mapSlices } from '../../core/sliced-read.js';
import { FullVolumesService } from '../volume-listing/full-volumes.service.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { volumeEtag } from './volume-etag.js';
import { StorageVolumesService } from './storage-volumes.service.js';
import { VolumeSourceService } from '../volume-migration/volume-source.service.js';
import type { NamedVolume } from '../core/volume-names.js';
import { VolumeOfPath } from '../core/volume-of-path.js';
import { VolumeMoveService } from '../volume-copies/volume-move.service.js';
import { MemberVolumeMoves } from '../volume-migration/member-volume-moves.js';

@Controller('1.0/storage-pools/:pool/volumes')
export class StorageVolumesController {
  constructor(
    @Inject(StorageVolumesService) private readonly volumes: StorageVolumesService,
    @Inject(FullVolumesService) private readonly full: FullVolumesService,
    @Inject(VolumeSourceService) private readonly sources: VolumeSourceService,
    @Inject(VolumeMoveService) private readonly moves: VolumeMoveService,
    @Inject(MemberVolumeMoves) private readonly memberMoves: MemberVolumeMoves,
    @PeersOf private readonly peers: Peers,
  ) {}

  @Get()
  listAll(@CallerOf caller: Caller, @ListQueryOf query: ListQuery, @PathName('pool') pool: string): Reply {
    return this.list(caller, query, pool, undefined);
  }

  @Get(':type')
  listType(@CallerOf caller: Caller, @ListQueryOf query: ListQuery, @PathName('pool') pool: string, @PathName('type') type: string): Reply {
    return this.list(caller, query, pool, type);
  }

  @Get(':type/:volume')
  async get(@CallerOf caller: Caller, @ListQueryOf query: ListQuery, @VolumeOfPath named: NamedVolume): Promise<Reply> {
    const volume = await this.volumes.get(caller, named);
    return sync(query.recursion > 0 ? await this.full.of(caller, named.pool, volume) : volume, volumeEtag(this.peers.gate, volume));
  }

  @Post(':type/:volume')
  async rename(
    @CallerOf caller: Caller,
    @VolumeOfPath volume: NamedVolume,
    @Json(StorageVolumePostSchema) post: StorageVolumePost,
    @QueryOf query: URLSearchParams,
  ): Promise<Reply> {
    const member = query.get('target');
    if (post.migration && post.source.location !== '' && member) return accepted(await this.memberMoves.move(caller, volume, post, member));
    const wish = { target: post.target, volumeOnly: post.volume_only, departs: query.has('x-departs') };
    if (post.migration) return accepted(await this.sources.begin(caller, volume, undefined, wish));
    const moving = await this.moves.post(caller, volume, post);
    if (moving !== undefined) return accepted(moving);
    return created(link(caller.project, 'storage-pools', volume.pool, 'volumes', volume.type, post.name));
  }

  @Delete(':type/:volume')
  async remove(@CallerOf caller: Caller, @VolumeOfPath volume: NamedVolume): Promise<Reply> {
    await this.volumes.remove(caller, volume);
    return sync();
  }

  @Get(':type/:volume/state')
  async state(@CallerOf caller: Caller, @VolumeOfPath volume: NamedVolume): Promise<Reply> {
    return sync(await this.volumes.state(caller, volume));
  }

  private list(caller: Caller, query: ListQuery, pool: string, type: string | undefined): Reply {
    // Filters may ask for snapshots by a field that is not part of the object.
    const matches = query.filter === '' ? undefined : compileFilter(query.filter);
    const kept = mapSlices(this.volumes.list(caller, pool, type), (volumes) =>
      volumes.filter((volume) => matches?.({ ...volume, snapshot: String(volume.name.includes('/')) }) ?? true),
    );
    if (query.recursion > 1) return streamed(mapSlices(kept, (volumes) => this.full.ofListed(caller, pool, volumes)));
    if (query.recursion > 0) return streamed(kept);
    const urlOf = (volume: StorageVolume): string =>
      link(volume.project, 'storage-pools', pool, 'volumes', volume.type, ...addressOf(volume.name));
    return streamed(mapSlices(kept, (volumes) => volumes.map(urlOf)));
  }
}

/** VOLUME, or VOLUME/SNAPSHOT. */
function addressOf(name: string): string[] {
  const { parent, snapshot } = splitSnapshotName(name);
  return snapshot === undefined ? [parent] : [parent, 'snapshots', snapshot];
}
