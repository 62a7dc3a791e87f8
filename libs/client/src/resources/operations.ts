import type { Operation } from '@incus/api/server/operation.js';
import type { IncusClient } from '../incus-client.js';
import { path } from '../incus-client.js';
import { RunningOperation } from '../running-operation.js';
import type { CallSignal } from './collection.js';

/** Background work on the server, whoever began it. */
export class Operations {
  constructor(private readonly client: IncusClient) {}

  async list(options: CallSignal & { readonly allProjects?: boolean | undefined } = {}): Promise<Operation[]> {
    const query = { recursion: 1, 'all-projects': options.allProjects ? 'true' : undefined };
    const { value } = await this.client.get<Record<string, Operation[]> | null>('/1.0/operations', { query, signal: options.signal });
    return Object.values(value ?? {}).flat();
  }

  /** A handle to wait for it or to cancel it. Finished work is remembered for a few seconds. */
  async get(id: string, options?: CallSignal): Promise<RunningOperation> {
    return new RunningOperation(this.client, (await this.client.get<Operation>(path`/1.0/operations/${id}`, options)).value);
  }
}
