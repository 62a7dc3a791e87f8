import type { ClusterPut } from '@incus/api/cluster/cluster.js';
import type { Caller } from '../../core/access/caller.js';
import type { Operation } from '../../core/operations/operation.js';
import { OperationsService } from '../../core/operations/operations.service.js';
import type { Application } from '../../core/member/joining-messages.js';
import { Introducers } from './introducers.js';
import type { OwnParts } from './own-parts.js';

/** One attempt of this server to join a cluster. */
export interface JoinAttempt {
  readonly caller: Caller;
  readonly put: ClusterPut;
  readonly operation: Operation;
  readonly introducers: Introducers;
  readonly application: Application;
  readonly own: OwnParts;
}

/** @returns One problem for each other operation that runs. */
export const busyProblems = (operations: OperationsService, join: Operation): string[] =>
  operations.underwayBeside(join).map((work) => `This server is running the operation "${work}": wait until it has finished`);
