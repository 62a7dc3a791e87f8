import { Controller, Inject } from '@nestjs/common';
import type { Caller } from '../../core/access/caller.js';
import { type AnswerTo, Serves } from '../../core/http/internal-route.js';
import { accepted } from '../../core/http/reply.js';
import { CallerOf } from '../../core/http/request.js';
import type { RequestOf } from '../../core/member/internal-calls.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import { BucketMoves } from './bucket-moves.js';

/** For the member that empties a pool. */
@Controller()
export class BucketMovesController {
  constructor(
    @Inject(BucketMoves) private readonly moves: BucketMoves,
    @Inject(OperationsService) private readonly operations: OperationsService,
  ) {}

  @Serves('moveBucket')
  move({ id, pool }: RequestOf<'moveBucket'>, @CallerOf caller: Caller): AnswerTo<'moveBucket'> {
    const operation = this.operations.begin(caller, {
      description: 'Moving storage bucket',
      project: caller.project,
      run: (_operation, signal) => this.moves.moveHere(caller, id, pool, signal),
    });
    return accepted(operation);
  }
}
