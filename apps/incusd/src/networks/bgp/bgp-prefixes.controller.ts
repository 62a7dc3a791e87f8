import { Controller, Get, Inject } from '@nestjs/common';
import { type Reply, sync } from '../../core/http/reply.js';
import { BgpSpeaker } from './bgp-speaker.js';

/** Shows the prefixes that this member announces, or would announce if BGP were configured. */
@Controller('internal/debug/bgp')
export class BgpPrefixesController {
  constructor(@Inject(BgpSpeaker) private readonly speaker: BgpSpeaker) {}

  @Get()
  show(): Reply {
    return sync(this.speaker.describe());
  }
}
