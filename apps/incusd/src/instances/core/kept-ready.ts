import { conflict } from '@incus/base/fault.js';
import { because } from '@incus/base/refusal.js';
import { isKeptReady } from '@incus/api/instances/lifetime.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';

/** Refuses access to an instance that is kept ready, because a run needs an unused one. @throws Fault `conflict` */
export function refuseKeptReady({ name, config }: Pick<InstanceRecord, 'name' | 'config'>): void {
  if (!isKeptReady(config)) return;
  const remedy = because('in-use', '', { label: 'Start a run', command: 'incus run IMAGE -- COMMAND' });
  throw conflict(`Instance "${name}" is kept ready for a run, and cannot be used before it`, remedy);
}
