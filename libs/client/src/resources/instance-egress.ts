import { EGRESS_EXTENSION, type InstanceEgress, pastEgressIn } from '@incus/api/instances/egress.js';
import { hasStatus } from '../api-error.js';
import { type IncusClient, path } from '../incus-client.js';
import type { CallSignal } from './collection.js';
import { type HistoryOptions, Operations } from './operations.js';

const PAGE_SIZE = 1_000;

export interface EgressReport extends InstanceEgress {
  /** Set if the instance no longer exists. Only `refused` and `failed` are known then. */
  readonly deleted_at?: string;
}

export async function readEgress(client: IncusClient, name: string, options?: CallSignal): Promise<EgressReport> {
  await client.requireExtension(EGRESS_EXTENSION);
  try {
    return (await client.get<InstanceEgress>(path`/1.0/instances/${name}/x-egress`, options)).value;
  } catch (error) {
    const past = hasStatus(error, 404) ? await fromHistory(new Operations(client), name, options) : undefined;
    if (past === undefined) throw error;
    return past;
  }
}

async function fromHistory(operations: Operations, name: string, options?: HistoryOptions): Promise<EgressReport | undefined> {
  const page = await operations.history({ ...options, limit: PAGE_SIZE, status: 'success' });
  for (const { metadata, updated_at: deleted_at } of page) {
    const past = pastEgressIn(metadata);
    if (past?.instance !== name) continue;
    const { instance: _instance, ...lists } = past;
    return { limited: true, allowed: [], beyond_project: [], error: '', dropped_packets: 0, ...lists, deleted_at };
  }
  return page.length < PAGE_SIZE ? undefined : fromHistory(operations, name, { ...options, before: page.at(-1) });
}
