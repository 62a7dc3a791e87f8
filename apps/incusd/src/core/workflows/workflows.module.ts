import { Global, Module } from '@nestjs/common';
import { OwnRequests } from '../http/own-requests.js';
import { ObjectHolds } from './object-holds.js';
import { WorkflowRecovery } from './workflow-recovery.js';
import { Workflows } from './workflows.js';

const engine = [ObjectHolds, OwnRequests, Workflows, WorkflowRecovery];

@Global()
@Module({ providers: engine, exports: engine })
export class WorkflowsModule {}
