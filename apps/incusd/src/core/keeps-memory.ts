import { isTrue } from '@incus/api/values/go-text.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';

/** A container that asks to take its memory along. A VM migrates live instead. */
export const keepsMemory = ({ type, expandedConfig }: Pick<InstanceRecord, 'type' | 'expandedConfig'>): boolean =>
  type === 'container' && isTrue(expandedConfig['migration.stateful']);

/** Whether a move that stops a container fails without its memory, or restarts it then. */
export type MemoryWish = 'required' | 'wanted';
