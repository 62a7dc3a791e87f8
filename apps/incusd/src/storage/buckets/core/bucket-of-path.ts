import { createParamDecorator, type ExecutionContext } from '@nestjs/common';
import { pathName } from '../../../core/http/request.js';
import type { NamedBucket } from './bucket-names.js';

/** The bucket that a path names by `:pool` and `:bucket`. */
export const BucketOfPath: ParameterDecorator = createParamDecorator(
  (_: unknown, context: ExecutionContext): NamedBucket => ({ pool: pathName(context, 'pool'), name: pathName(context, 'bucket') }),
)();
