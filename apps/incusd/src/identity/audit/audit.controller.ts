import { Controller, Get } from '@nestjs/common';
import { invalid } from '@incus/base/fault.js';
import { quote } from '@incus/api/values/go-text.js';
import { listAudit } from '@incus/db/repositories/access/audit.repository.js';
import type { Store } from '@incus/db/store/store.js';
import { type Reply, sync } from '../../core/http/reply.js';
import { QueryOf } from '../../core/http/request.js';
import { StoreOf } from '../../core/store.port.js';

const LIMIT_MAX = 1000;
const LIMIT_USUAL = '100';

/** `/1.0/x-audit`: who changed what. Nothing here can be changed. */
@Controller('1.0/x-audit')
export class AuditController {
  constructor(@StoreOf private readonly store: Store) {}

  /** The newest records, with `before` the newest that precede one, or with `after` the oldest that follow one. */
  @Get()
  async list(@QueryOf query: URLSearchParams): Promise<Reply> {
    const [after, before] = [query.get('after'), query.get('before')];
    const wanted = {
      after: after === null ? undefined : numberIn('after', after, Number.MAX_SAFE_INTEGER),
      before: before === null ? undefined : numberIn('before', before, Number.MAX_SAFE_INTEGER),
      limit: numberIn('limit', query.get('limit') ?? LIMIT_USUAL, LIMIT_MAX),
      user: query.get('user') ?? '',
    };
    return sync(await this.store.read((view) => listAudit(view, wanted)));
  }
}

/** @throws Fault `invalid` */
function numberIn(name: string, text: string, max: number): number {
  const value = Number(text);
  if (!/^\d+$/.test(text) || value > max) throw invalid(`Invalid ${name} ${quote(text)}: use a number from 0 to ${max}`);
  return value;
}
