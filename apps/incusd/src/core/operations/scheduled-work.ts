import { Fault, publicMessageOf } from '@incus/base/fault.js';
import { type Disk, unlessStalled } from '../stalls.js';
import type { OperationsService } from './operations.service.js';

/** What a scheduler found to do at one time, such as all backups that have expired. */
export interface ScheduledWork<T> {
  readonly description: string;
  readonly items: readonly T[];
  readonly project: (item: T) => string;
  /** Names an item in the error: `web1/snap0`. */
  readonly name: (item: T) => string;
  /** An item whose disk is stalled fails, so that the others and the next round do not wait for it. */
  readonly disks?: (item: T) => readonly Disk[];
  readonly work: (item: T, signal: AbortSignal) => Promise<void>;
  /** Aborted when the daemon stops: the item in progress is finished, the others are left for the next start. */
  readonly stopping: AbortSignal;
}

/**
 * Runs scheduled work as one operation, item by item in each project; without items there is no operation. A failed item does not stop the
 * others: the operation fails at the end with one line for each, which {@link OperationsService} logs.
 */
export async function runScheduled<T>(
  operations: OperationsService,
  { description, items, project, name, disks, work, stopping }: ScheduledWork<T>,
): Promise<void> {
  if (items.length === 0) return;
  const operation = operations.begin(undefined, {
    description,
    project: '',
    run: async (_operation, signal) => {
      const failures: { readonly line: string; readonly error: unknown }[] = [];
      const runItem = async (item: T): Promise<void> => {
        if (stopping.aborted) return;
        await unlessStalled(disks?.(item) ?? [], () => work(item, signal)).catch(
          (error: unknown) => void failures.push({ line: `${name(item)}: ${publicMessageOf(error)}`, error }),
        );
      };
      await Promise.all(
        [...new Set(items.map(project))].map(async (owner) => {
          for (const item of items.filter((one) => project(one) === owner))
            await operations.scheduler.run('scheduled', { owner }, () => runItem(item));
        }),
      );
      if (failures.length === 0) return;
      // An expected error is told by its line; of an unexpected one the log needs the stack.
      const cause = failures.find(({ error }) => !(error instanceof Fault))?.error;
      throw new Fault('internal', failures.map(({ line }) => line).join('\n'), {}, { cause });
    },
  });
  await operation.done;
}
