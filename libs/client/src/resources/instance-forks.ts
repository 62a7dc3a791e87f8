import { FORKS_EXTENSION } from '@incus/api/instances/instance-fork.js';
import type { ConfigMap, DevicesMap } from '@incus/api/values/config-map.js';
import { type IncusClient, path } from '../incus-client.js';
import type { RunningOperation } from '../running-operation.js';
import type { TaskOptions } from '../task.js';

export interface ForkOptions extends TaskOptions {
  /** Default: one for each name, or else one. */
  readonly count?: number | undefined;
  /** Default: the parent's name with a random suffix. */
  readonly names?: readonly string[] | undefined;
  /** Overrides keys of the parent. */
  readonly config?: ConfigMap | undefined;
  /** Replace those of the parent. Their volumes are not copied. A writable host path must be given here, as it is or with the type `none`. */
  readonly devices?: DevicesMap | undefined;
  /** The time until their deadline, such as `30m`: the key `lifetime.duration`. Default: the parent's, counted from now. */
  readonly lifetime?: string | undefined;
  readonly ephemeral?: boolean | undefined;
  /** Default: true. */
  readonly start?: boolean | undefined;
}

export async function beginFork(client: IncusClient, parent: string, options: ForkOptions): Promise<RunningOperation> {
  const { count, names, devices, ephemeral, lifetime, start = true, signal } = options;
  const config = lifetime === undefined ? options.config : { ...options.config, 'lifetime.duration': lifetime };
  await client.requireExtension(FORKS_EXTENSION);
  return client.operation('POST', path`/1.0/instances/${parent}/x-forks`, { count, names, config, devices, ephemeral, start }, { signal });
}

/** Call it before the wait: the history of operations keeps no metadata. */
export const forkNames = ({ state }: RunningOperation): string[] => state.metadata?.['names'] as string[];
