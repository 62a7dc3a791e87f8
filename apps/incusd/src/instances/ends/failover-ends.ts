import { appendAudit } from '@incus/db/repositories/access/audit.repository.js';
import { addEnd } from '@incus/db/repositories/instances/instance-ends.repository.js';
import type { InstanceRecord } from '@incus/db/repositories/instances/instances.repository.js';
import type { Tx } from '@incus/db/store/store.js';
import type { Caller } from '../../core/access/caller.js';
import { ownEntry } from '../../core/http/auditor.port.js';
import { isMeantToRun } from '../core/meant-to-run.js';
import { endFacts, isOwnAction, ownActionOf } from './end-facts.js';

/** A lost member cannot record the end of its guests, so the transaction that takes one does. @param instance As it was before. */
export function recordFailoverEnd(tx: Tx, instance: InstanceRecord, caller: Caller | undefined, at: string): void {
  if (!isMeantToRun(instance)) return;
  const end = endFacts(tx, { reason: 'failover', caller }, { at, action: 'restart', location: instance.location, previous: undefined });
  addEnd(tx, instance.id, end, '');
  const entry = ownEntry(ownActionOf(instance, end), { at, member: instance.location, revision: tx.revision });
  if (isOwnAction(end)) appendAudit(tx, new Map([[`failover-${instance.id}-${at}`, entry]]));
}
