import { Global, Module } from '@nestjs/common';
import { ChangeRunner } from './change-runner.js';
import { ClusterCreations } from './cluster-creations.js';
import { Journal } from './journal.js';
import { Recovery } from './recovery.js';
import { Participants } from './participants.js';

const engine = [Journal, Recovery, Participants, ChangeRunner, ClusterCreations];

@Global()
@Module({ providers: engine, exports: engine })
export class ChangesModule {}
