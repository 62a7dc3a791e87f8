import type { Operation } from '@incus/api/server/operation.js';
import type { NavigationScope } from '../api/location.js';
import { cancelOperation, type Progress } from '../api/requests.js';
import { startTask, tasks } from './tasks.js';

export interface MovableWork {
  /** Does not reject after {@link handOver}, because the tray then shows the error. */
  readonly ended: Promise<unknown>;
  /** Makes it a task of the tray. Where the work would navigate, the task gets a link. */
  readonly handOver: () => void;
}

/** Starts the work of a dialog, which the user may hide or leave. */
export function startMovable(
  title: string,
  scope: NavigationScope,
  work: (onProgress: Progress) => Promise<unknown>,
  shown: Progress,
): MovableWork {
  const newestTask = tasks.get().at(-1)?.id ?? 0;
  let report = shown;
  let operation: Operation | undefined;
  let isInTray = false;
  const running = work((text, fraction, current) => {
    operation = current;
    report(text, fraction);
  });
  const handOver = (): void => {
    // The work has started a task of its own.
    if (tasks.get().some(({ id }) => id > newestTask)) return;
    isInTray = true;
    void startTask({
      title,
      canCancel: operation?.may_cancel === true,
      run: ({ progress, signal, setLink }) => {
        [report, scope.divert] = [progress, setLink];
        signal.addEventListener('abort', () => operation && cancelOperation(operation));
        return running;
      },
    });
  };
  return { ended: running.catch((error: unknown) => (isInTray ? undefined : Promise.reject(error))), handOver };
}
