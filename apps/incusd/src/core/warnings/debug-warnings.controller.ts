import { Controller, Inject, Post } from '@nestjs/common';
import { z } from 'zod';
import { text } from '@incus/api/values/go-json.schema.js';
import { type Reply, sync } from '../http/reply.js';
import { Json } from '../http/request.js';
import { type DebugWarning, WarningsService } from './warnings.service.js';

const number = (missing: number) =>
  z
    .number()
    .int()
    .nullish()
    .transform((value) => value ?? missing);

const DebugWarningSchema: z.ZodType<DebugWarning> = z.object({
  location: text,
  project: text,
  entity_type_code: number(-1),
  entity_id: number(-1),
  type_code: number(0),
  message: text,
});

/** Makes warnings that nothing gave reason for: tests need some. */
@Controller('internal/debug/warnings')
export class DebugWarningsController {
  constructor(@Inject(WarningsService) private readonly warnings: WarningsService) {}

  @Post()
  async create(@Json(DebugWarningSchema) given: DebugWarning): Promise<Reply> {
    await this.warnings.create(given);
    return sync();
  }
}
