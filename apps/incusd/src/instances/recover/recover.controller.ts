import { Controller, Inject, Post } from '@nestjs/common';
import type { Caller } from '../../core/access/caller.js';
import { demand } from '../../core/access/authorizer.js';
import { SERVER } from '../../core/access/entitlements.js';
import { type Reply, sync } from '../../core/http/reply.js';
import { CallerOf, Json } from '../../core/http/request.js';
import { type RecoverPost, RecoverPostSchema } from './recover.schema.js';
import { RecoverService } from './recover.service.js';

/** The endpoints of `incus admin recover`. */
@Controller('internal/recover')
export class RecoverController {
  constructor(@Inject(RecoverService) private readonly recovery: RecoverService) {}

  @Post('validate')
  async validate(@CallerOf caller: Caller, @Json(RecoverPostSchema) post: RecoverPost): Promise<Reply> {
    demand(caller, 'can_edit', SERVER);
    return sync(await this.recovery.validate(caller, post.pools));
  }

  @Post('import')
  async import(@CallerOf caller: Caller, @Json(RecoverPostSchema) post: RecoverPost): Promise<Reply> {
    demand(caller, 'can_edit', SERVER);
    return sync(await this.recovery.import(caller, post.pools));
  }
}
