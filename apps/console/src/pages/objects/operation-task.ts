import type { Operation } from '@incus/api/server/operation.js';
import { client } from '../../api/client.js';
import { outcomeOf } from '../../api/requests.js';
import { type NewTask, startTask } from '../../tray/tasks.js';

interface OperationTask extends Omit<NewTask, 'run'> {
  readonly onSuccess?: (operation: Operation) => unknown;
}

/** Sends a request, and leaves its operation to the tray. @throws ApiError if the server refuses it, so that a form can show that */
export async function startOperation(method: string, url: string, body: unknown, { onSuccess, ...task }: OperationTask): Promise<void> {
  const { envelope } = await client.call(method, url, { body });
  void startTask({
    ...task,
    canCancel: (envelope.metadata as Operation).may_cancel,
    async run({ progress, signal }) {
      const ended = (await outcomeOf(envelope, { onProgress: progress, signal })) as Operation;
      onSuccess?.(ended);
    },
  });
}
