import { createParamDecorator, type ExecutionContext } from '@nestjs/common';
import { pathName } from '../../core/http/request.js';
import type { NamedVolume } from './volume-names.js';

/** The volume that a path names by `:pool`, `:type` and `:volume`. */
export const VolumeOfPath: ParameterDecorator = createParamDecorator(
  (_: unknown, context: ExecutionContext): NamedVolume => ({
    pool: pathName(context, 'pool'),
    type: pathName(context, 'type'),
    name: pathName(context, 'volume'),
  }),
)();
