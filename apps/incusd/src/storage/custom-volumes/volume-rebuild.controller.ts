import { Controller, Inject, Post } from '@nestjs/common';
import type { Caller } from '../../core/access/caller.js';
import { accepted, type Reply } from '../../core/http/reply.js';
import { CallerOf } from '../../core/http/request.js';
import type { NamedVolume } from '../core/volume-names.js';
import { VolumeOfPath } from '../core/volume-of-path.js';
import { VolumeRebuildService } from './volume-rebuild.service.js';

@Controller('1.0/storage-pools/:pool/volumes')
export class VolumeRebuildController {
  constructor(@Inject(VolumeRebuildService) private readonly rebuilds: VolumeRebuildService) {}

  /** The body has no fields. */
  @Post(':type/:volume/rebuild')
  async rebuild(@CallerOf caller: Caller, @VolumeOfPath volume: NamedVolume): Promise<Reply> {
    return accepted(await this.rebuilds.begin(caller, volume));
  }
}
