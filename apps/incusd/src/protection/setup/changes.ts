import { messageOf } from '@incus/base/fault.js';
import type { ConfigMap } from '@incus/api/values/config-map.js';
import { hasStatus } from '@incus/client/api-error.js';
import type { ApplySteps } from '@incus/client/apply-steps.js';
import type { SetupRecord } from './setup-records.js';

/** Sends requests with the rights of the caller. */
export type Requests = Pick<ApplySteps, 'take' | 'send'>;

export interface Change {
  /** Its line in the plan. */
  readonly text: string;
  readonly make: (requests: Requests, signal: AbortSignal) => Promise<void>;
  readonly undo?: (requests: Requests) => Promise<void>;
  /** For the undo after a crash. */
  readonly record?: SetupRecord;
}

export interface Planned {
  readonly changes: readonly Change[];
  readonly notes: readonly string[];
}

export const NOTHING: Planned = { changes: [], notes: [] };

export interface BackupPlan extends Planned {
  /** They follow all other changes, so that the backups have those. Nothing is undone when one fails. */
  readonly firstBackups: readonly Change[];
}

export const WITHOUT_BACKUPS: BackupPlan = { ...NOTHING, firstBackups: [] };

export const joined = (parts: readonly Planned[]): Planned => ({
  changes: parts.flatMap(({ changes }) => changes),
  notes: [...new Set(parts.flatMap(({ notes }) => notes))],
});

export const keysText = (keys: ConfigMap): string =>
  Object.entries(keys)
    .map(([key, value]) => `${key}=${value}`)
    .join(' ');

/** What undoes the setting of `keys` in `config`. */
export const formerValues = (keys: ConfigMap, config: ConfigMap): ConfigMap =>
  Object.fromEntries(Object.keys(keys).map((key) => [key, config[key] ?? '']));

/** Makes all changes, or undoes those that it has made. @throws Error that names what could not be undone */
export async function makeAll(
  changes: readonly Change[],
  requests: Requests,
  signal: AbortSignal,
  onBegin: (text: string) => void,
): Promise<void> {
  const made: Change[] = [];
  for (const change of changes) {
    try {
      signal.throwIfAborted();
      onBegin(change.text);
      await change.make(requests, signal);
      made.push(change);
    } catch (error) {
      // A request that has timed out between members may have succeeded.
      if (hasStatus(error, 504)) made.push(change);
      const reason = signal.aborted ? 'The command was cancelled' : messageOf(error);
      throw new Error(`${reason}\n${await undoAll(made, requests)}`, { cause: error });
    }
  }
}

async function undoAll(made: readonly Change[], requests: Requests): Promise<string> {
  const left: string[] = [];
  for (const { text, undo } of made.toReversed())
    await undo?.(requests).catch((error: unknown) => left.push(`  ${text}: ${messageOf(error)}`));
  return left.length === 0 ? 'The configuration is as it was before' : `These changes could not be undone:\n${left.join('\n')}`;
}
