import { Controller, Inject, Patch, Put } from '@nestjs/common';
import type { FastifyRequest } from 'fastify';
import { invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import type { StorageVolume, StorageVolumePut } from '@incus/api/storage/storage-volume.js';
import { StorageVolumePutPatchSchema, StorageVolumePutSchema } from '@incus/api/storage/storage-volume.schema.js';
import type { Caller } from '../../core/access/caller.js';
import { mergePatch } from '../../core/http/patch.js';
import { fieldOf } from '../../core/http/fixed-fields.js';
import { checkIfMatch, type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, HttpRequest, Json } from '../../core/http/request.js';
import { type Peers, PeersOf } from '../../core/member/peers.js';
import { volumeEtag } from './volume-etag.js';
import { StorageVolumesService } from './storage-volumes.service.js';
import type { NamedVolume } from '../core/volume-names.js';
import { VolumeOfPath } from '../core/volume-of-path.js';
import { VolumeSnapshotsService } from '../volume-snapshots/volume-snapshots.service.js';
import { VolumeUpdateService } from './volume-update.service.js';

/** Changes a volume, or restores one of its snapshots. */
@Controller('1.0/storage-pools/:pool/volumes')
export class VolumeUpdateController {
  constructor(
    @Inject(StorageVolumesService) private readonly volumes: StorageVolumesService,
    @Inject(VolumeUpdateService) private readonly updates: VolumeUpdateService,
    @Inject(VolumeSnapshotsService) private readonly snapshots: VolumeSnapshotsService,
    @PeersOf private readonly peers: Peers,
  ) {}

  @Put(':type/:volume')
  async put(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @VolumeOfPath named: NamedVolume,
    @Json(StorageVolumePutSchema) put: StorageVolumePut,
  ): Promise<Reply> {
    if ((put.restore ?? '') !== '') {
      checkIfMatch(request, volumeEtag(this.peers.gate, await this.volumes.get(caller, named)));
      await this.snapshots.restore(caller, named, put.restore ?? '');
      // Without a configuration only the content changes; with one it applies to what was restored.
      if (fieldOf(request.body, 'config') === undefined) return sync();
    }
    await this.updates.update(caller, named, (current) => {
      if ((put.restore ?? '') === '') checkIfMatch(request, volumeEtag(this.peers.gate, current));
      return put;
    });
    return sync();
  }

  @Patch(':type/:volume')
  async patch(
    @CallerOf caller: Caller,
    @HttpRequest request: FastifyRequest,
    @VolumeOfPath volume: NamedVolume,
    @Json(StorageVolumePutPatchSchema) patch: Partial<StorageVolumePut>,
  ): Promise<Reply> {
    if (volume.type !== 'custom') throw invalid(`Invalid storage volume type ${quote(volume.type)}`);
    await this.updates.update(caller, volume, (current: StorageVolume) => {
      checkIfMatch(request, volumeEtag(this.peers.gate, current));
      return mergePatch<StorageVolumePut>({ config: current.config, description: current.description }, patch);
    });
    return sync();
  }
}
