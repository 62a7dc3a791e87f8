import { StackPatchSchema } from '@incus/api/server/stack.schema.js';
import type { StackPatch } from '@incus/api/server/stack-policy.js';
import { Controller, Inject, Patch } from '@nestjs/common';
import type { Caller } from '../core/access/caller.js';
import { type Reply, sync } from '../core/http/reply.js';
import { CallerOf, Json, PathName } from '../core/http/request.js';
import { StackPolicies } from './stack-policies.js';

@Controller('1.0')
export class StackPoliciesController {
  constructor(@Inject(StackPolicies) private readonly policies: StackPolicies) {}

  @Patch('x-stacks/:name')
  async patch(@CallerOf caller: Caller, @PathName('name') name: string, @Json(StackPatchSchema) patch: StackPatch): Promise<Reply> {
    await this.policies.patch(caller, name, patch);
    return sync();
  }
}
