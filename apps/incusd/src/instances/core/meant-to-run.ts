import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';

/** It runs, or a lost member, a move or its restart policy has interrupted it. */
export const isMeantToRun = ({ config }: Pick<InstanceRecord, 'config'>): boolean => config['volatile.last_state.power'] === 'RUNNING';
